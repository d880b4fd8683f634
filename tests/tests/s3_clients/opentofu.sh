#!/usr/bin/env bash
# OpenTofu with Terraform's AWS provider, which is installed beside it. The words are OpenTofu's three commands.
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
esac
