//! Admits requests: each one must be authorised, and must get its share of the memory.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::HeaderMap;
use hyper::header::TRANSFER_ENCODING;
use s3s::{S3Result, s3_error};

use crate::access::keys::AccessKey;
use crate::documents::xml_input;
use crate::http::headers::body_length;
use crate::memory::REQUEST_BYTES;
use crate::pipeline::places::{Place, Places};
use crate::pipeline::verified::Verified;

/// A request that has waited longer than this for its turn is authorised again.
const RECHECK_TIME: Duration = Duration::from_millis(10);

pub(crate) struct Gatekeeper {
    places: Arc<Places>,
    /// How long a request waits for its turn.
    wait: Duration,
}

impl Gatekeeper {
    pub(crate) fn new(requests: usize, wait: Duration) -> Self {
        Self {
            places: Places::new(requests as u32),
            wait,
        }
    }

    /// Authorises `request` and waits for its turn, unless it is a form that has `reserved` a place already.
    pub(crate) async fn admit(&self, request: &Arc<Verified>, has_document: bool, reserved: Option<Place>) -> S3Result {
        request.authorize().await?;
        let weight = if has_document {
            document_weight(&request.headers)?
        } else {
            1
        };
        let began = Instant::now();
        let place = match reserved {
            Some(place) => place,
            None => self.turn(request.requester.key.as_ref(), weight).await?,
        };
        if began.elapsed() > RECHECK_TIME {
            Box::pin(Arc::clone(request).authorize_again()).await?;
        }
        request.state.place.get_or_init(|| place);
        Ok(())
    }

    /// Waits for the place in which the fields of a form are read. It counts as anonymous, because the signature is among
    /// those fields. Fails with `SlowDown` if that takes too long.
    pub(crate) async fn place_for_form(&self) -> S3Result<Place> {
        self.turn(None, 1).await
    }

    /// Waits until a request of `signer` may use the memory of `weight` requests. Fails with `SlowDown` if that takes too long.
    async fn turn(&self, signer: Option<&AccessKey>, weight: u32) -> S3Result<Place> {
        tokio::time::timeout(self.wait, self.places.take(signer, weight)).await.map_err(|_| {
s3_error!(
                SlowDown,
                "The gateway has reached its memory limit (--memory) and cannot accept more requests. Try again later."
            )
        })
    }
}

/// Returns for how many requests one with an XML document counts. Fails if the document is too long.
fn document_weight(headers: &HeaderMap) -> S3Result<u32> {
    let length = match body_length(headers)? {
        Some(length) if length > xml_input::BYTES_MAX => return Err(xml_input::too_long(xml_input::BYTES_MAX)),
        Some(length) => length,
        None if headers.contains_key(TRANSFER_ENCODING) => xml_input::BYTES_MAX,
        None => 0,
    };
    // The document is held as it was sent, and as a tree that is about twice as large.
    Ok(1 + (3 * length / REQUEST_BYTES) as u32)
}
