"""Django with django-storages, whose settings name only the bucket. Its URLs have a signature of version 2."""

import os
from pathlib import Path
from urllib.request import urlopen

import django
from django.conf import settings
from django.core.files.base import ContentFile
from django.core.files.storage import default_storage, storages

BACKEND = "storages.backends.s3.S3Storage"
BUCKET = {"bucket_name": os.environ["BUCKET"]}
PUBLIC = {**BUCKET, "location": "static", "default_acl": "public-read", "querystring_auth": False}
settings.configure(
    STORAGES={"default": {"BACKEND": BACKEND, "OPTIONS": BUCKET}, "public": {"BACKEND": BACKEND, "OPTIONS": PUBLIC}}
)
django.setup()

for name in ["1 + 1 = 2", "50%2F#~", "naïve 文件 🙂", "large"]:
    content = Path("source", name).read_bytes()
    stored = default_storage.save(f"media/{name}", ContentFile(content))
    url = default_storage.url(stored)
    assert url.startswith(os.environ["AWS_ENDPOINT_URL"]) and "AWSAccessKeyId=" in url, url
    assert urlopen(url).read() == content == default_storage.open(stored).read()
    assert default_storage.size(stored) == len(content)

disposition = 'attachment; filename="a b.bin"'
url = default_storage.url("media/large", parameters={"ResponseContentDisposition": disposition})
assert urlopen(url).headers["Content-Disposition"] == disposition
assert len(default_storage.listdir("media")[1]) == 4
default_storage.delete("media/large")
assert not default_storage.exists("media/large")

public = storages["public"]
response = urlopen(public.url(public.save("site.css", ContentFile(b"body {}"))))
assert "?" not in response.url and response.headers["Content-Type"] == "text/css"
