#!/usr/bin/env bash
# s3cmd, which compares each ETag with the MD5 of the bytes.
host=${AWS_ENDPOINT_URL#http://}
s3cmd() { "$CLIENT" --host "$host" --host-bucket "$host" --no-ssl --region "$AWS_REGION" "$@"; }
tree=s3://$BUCKET/tree

case $1 in
  upload) s3cmd sync source/ "$tree/" ;;
  download) mkdir -p copy && s3cmd sync "$tree/" copy/ ;;
  tour)
    s3cmd sync --delete-removed source/ "$tree/" >changes
    diff /dev/null changes
    s3cmd mb s3://other
    s3cmd mv "$tree/a/b" s3://other/b
    s3cmd modify --add-header x-amz-meta-colour:blue s3://other/b
    s3cmd info s3://other/b >shown
    grep 'colour: blue' shown
    grep "$(md5sum <source/a/b | cut -d' ' -f1)" shown
    s3cmd del --recursive --force "s3://$BUCKET"
    s3cmd rb "s3://$BUCKET"
    [ "$(s3cmd ls | grep -o 's3://.*')" = s3://other ]
    ;;
esac
