# shellcheck shell=bash
# Installs the other systems that tests run beside Gabion. Sourced, after common.sh and setup.sh.
# Each function takes a directory, and exports it for the tests. A test whose programs are missing says that it is skipped.

# The S3 stores from which `gabion import` copies, and the client that compares both sides.
need_s3_stores() {
  ! have micromamba || install_once "$1" conda minio-server=2025.01.20.14.49.07 seaweedfs=4.18
  install_once "$1" python 'boto3[crt]==1.45.8'
  export GABION_TEST_S3_STORES=$1
}

# The compiler that checks the console's scripts, and what drives and signs in the browser.
need_web_packages() {
  install_once "$1" node axe-core@4.14.2 oidc-provider@9.17.0 playwright-core@1.66.1 puppeteer-core@26.4.0 typescript@7.1.2
  export GABION_TEST_WEB_PACKAGES=$1/node/node_modules
  [ -d "$GABION_TEST_WEB_PACKAGES" ]
}

# A second real sign-in provider, and the proxy that serves HTTPS for it and for the console.
need_glewlwyd() {
  unpack_packages "$1" dbconfig-no-thanks glewlwyd nginx
  export GABION_TEST_SIGN_IN=$1
}

need_browser() {
  have chromium || install_packages 'to test the console' chromium chromium chromium chromium chromium ||
    say "note: Chromium is missing; the tests of the console will be skipped"
}

need_firefox() {
  have firefox-esr || { have apt-get && install_packages 'to test the console' firefox-esr '' '' '' ''; } ||
    say "note: Debian's firefox-esr is missing; its test of the console will be skipped"
}

check_web_scripts() {
  "$GABION_TEST_WEB_PACKAGES/.bin/tsc" --noEmit --allowJs --checkJs --strict --target es2025 --moduleDetection force \
    --lib es2025,dom "$top"/client/web/assets/*.js
}
