#!/usr/bin/env bash
# OpenTofu with Terraform's AWS provider, which is installed beside it.
tofu() { "$CLIENT" "$@" -no-color -input=false; }
status() { curl --silent --output /dev/null --write-out '%{http_code}' "$@"; }
cp "${0%.sh}.tf" main.tf
export TF_VAR_endpoint=$AWS_ENDPOINT_URL

tofu init -plugin-dir "${CLIENT%/bin/*}/plugins"
tofu apply -auto-approve
[ "$(status "$AWS_ENDPOINT_URL/site/public/index.txt") $(status "$AWS_ENDPOINT_URL/site")" = '200 403' ]
# This fails if anything reads back differently from how it was written.
tofu plan -detailed-exitcode
tofu destroy -auto-approve
[ "$(status "$AWS_ENDPOINT_URL/site/public/index.txt")" = 403 ]
