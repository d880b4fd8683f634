# shellcheck shell=bash
# Builds the Python wheels. Sourced, after common.sh and setup.sh.
# need_python_packages NAME: installs ops/packaging/requirements/NAME.txt into the environment $python_tools/NAME/python.
#   It fails without Python 3.11 or later, or if a package cannot be installed.
# make_wheels BUILD OUT [--local]: packs the programs and the extension in BUILD into two wheels in OUT.
#   It needs the packages "wheels". See ops/packaging/wheels.py for the option.

python_tools=$target_dir-python

have_python() { python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; }

need_python_packages() {
  local pins
  have_python || return 1
  python3 -c 'import ensurepip' 2>/dev/null ||
    install_packages 'for the Python wheels' python3-venv python3-pip python-pip python3-pip py3-pip || return 1
  mapfile -t pins < <(grep '^[a-z]' "$top/ops/packaging/requirements/$1.txt")
  # Compiling every module in advance would take longer than the installation itself.
  install_once "$python_tools/$1" python --no-compile "${pins[@]}"
  [ -d "$python_tools/$1/python" ]
}

make_wheels() {
  [ -f "$1/libgabion_python.so" ] || fail "$1/libgabion_python.so has not been built" "unset GABION_BIN to let this script build it"
  PATH=$python_tools/wheels/python/bin:$PATH python3 "$top/ops/packaging/wheels.py" "$@"
}
