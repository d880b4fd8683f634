//! Makes calls through the S3 gateway, for which the tree is a bucket.

use rustix::io::Errno;

use crate::gateway::S3;
use crate::tree::model::call::{Action, Call};
use crate::tree::model::image::Image;
use crate::tree::site::BUCKET;
use crate::workload::one_in;

pub(super) async fn call(s3: &S3, call: &Call, image: &Image) -> Result<bool, Errno> {
    let object = &format!("{BUCKET}{}", call.path);
    let result = match &call.action {
        Action::Read => s3
            .get(object, None)
            .await
            .map(|found| Some(&found.into()) == image.content(&call.path)),
        Action::List => {
            let keys = s3.list(BUCKET, &format!("{}/", call.path)[1..]).await;
            keys.map(|keys| image.files(&call.path).map(|(path, _)| &path[1..]).eq(&keys))
        }
        Action::Upload(bytes) if one_in(4) => s3.put_in_parts(object, &[bytes], &[]).await.map(|_| true),
        Action::Upload(bytes) => s3.put(object, bytes, &[]).await.map(|_| true),
        Action::Remove => s3.delete(object, None).await.map(|_| true),
        _ => unreachable!("the gateway does not offer {call}"),
    };
    result.map_err(|error| {
        tracing::info!(?error, "the gateway has refused a call");
        match error.code() {
            "QuotaExceeded" => Errno::DQUOT,
            "InvalidArgument" | "KeyTooLongError" => Errno::NAMETOOLONG,
            "NoSuchKey" => Errno::NOENT,
            _ if error.is_outage() => Errno::IO,
            _ => Errno::INVAL,
        }
    })
}
