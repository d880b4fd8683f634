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
    # Presigned URLs of s3cmd have a signature of version 2.
    curl --fail --silent --show-error "$(s3cmd signurl "$tree/1 + 1 = 2" +600)" | cmp - 'source/1 + 1 = 2'
    s3cmd --signature-v2 put source/large s3://other/large
    s3cmd --signature-v2 get s3://other/large - | cmp - source/large
    s3cmd setacl --acl-private s3://other/b
    s3cmd del --recursive --force "s3://$BUCKET"
    s3cmd rb "s3://$BUCKET"
    [ "$(s3cmd ls | grep -o 's3://.*')" = s3://other ]
    ;;
esac
