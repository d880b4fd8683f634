# Runs the basic and SMB2 file tests of smbtorture against the share, and fails if one fails that is not listed. Sourced.
# shellcheck shell=bash

suites=(
  base.{aliases,attr,birthtime,charset,chkpath,delete,deny3,denydos,dir1,dir2,disconnect,fdpass,lock,mangle,negnowait,open,openattr}
  base.{properties,rename,rw1,tcon,tcondev,trans2,unlink,vuid,winattr,xcopy}
  smb2.{acls,charset,compound,compound_async,compound_find,connect,create,create_no_streams,delete-on-close-perms,dir,fileid,getinfo}
  smb2.{ioctl,lock,mkdir,openattr,read,rename,rw,sdread,sharemode,timestamps,winattr}
)
for suite in "${suites[@]}"; do
  { smbtorture //127.0.0.1/files --user ann%secret --option='client min protocol = NT1' --seed 1 "$suite" 2>&1 || true; } |
    sed -nE "s/ \[$//; s/^(success|failure|error): /\1 $suite /p" >>"$L/results"
  grep -q " $suite " "$L/results"
  # Samba may still be removing the files that were to be deleted on close.
  find /srv/files -ignore_readdir_race -mindepth 1 -delete
done
echo "$(grep -c '^success' "$L/results") tests of smbtorture have passed"
grep -v '^success' "$L/results" | cut -d ' ' -f 2- | { ! grep -vxFf "$FOLDER/torture-failures.txt"; }
