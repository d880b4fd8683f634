# The endpoint and the key come from the environment.
terraform {
  backend "s3" {
    key                         = "state"
    use_lockfile                = true
    use_path_style              = true
    skip_credentials_validation = true
    skip_metadata_api_check     = true
    skip_requesting_account_id  = true
  }
}

variable "release" { type = string }

resource "terraform_data" "release" {
  input = var.release
}
