#!/usr/bin/env bash
# OpenTofu with Terraform's AWS provider, which is installed beside it. Three words are OpenTofu's commands, and
# `versions` keeps its state in a versioned bucket.
tofu() { "$CLIENT" "$@" -no-color -input=false; }
status() { curl --silent --output /dev/null --write-out '%{http_code}' "$AWS_ENDPOINT_URL/$1"; }
export TF_VAR_endpoint=$AWS_ENDPOINT_URL

case $1 in
  apply)
    cp "${0%.sh}.tf" main.tf
    tofu init -plugin-dir "${CLIENT%/bin/*}/plugins"
    tofu apply -auto-approve
    [ "$(status site/public/index.txt) $(status site)" = '200 403' ]
    ;;
  # This fails if anything reads back differently from how it was written.
  plan) tofu plan -detailed-exitcode ;;
  destroy)
    tofu destroy -auto-approve
    [ "$(status site/public/index.txt)" = 403 ]
    ;;
  versions)
    api() { "${CLIENT%/*}/aws" s3api "$1" --bucket "$BUCKET" --output text "${@:2}"; }
    api put-bucket-versioning --versioning-configuration Status=Enabled
    cp "${0%.sh}-state.tf" main.tf
    tofu init -backend-config "bucket=$BUCKET"
    tofu apply -auto-approve -var release=1
    first=$(api head-object --key state --query VersionId)
    tofu apply -auto-approve -var release=2
    api copy-object --key state --copy-source "$BUCKET/state?versionId=$first"
    tofu plan -detailed-exitcode -var release=1
    ;;
esac
