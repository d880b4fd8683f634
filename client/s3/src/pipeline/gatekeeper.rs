//! Admits requests: each one must be authorised, and must get its share of the memory.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::HeaderMap;
use hyper::header::TRANSFER_ENCODING;
use s3s::{S3Result, s3_error};
use tokio::sync::Semaphore;

use crate::access::keys::AccessKey;
use crate::documents::xml_input;
use crate::http::headers::body_length;
use crate::http::request::Place;
use crate::memory::REQUEST_BYTES;
use crate::pipeline::verified::Verified;

/// A request that has waited longer than this for its turn is authorised again.
const RECHECK_TIME: Duration = Duration::from_millis(10);

pub(crate) struct Gatekeeper {
    running: Arc<Semaphore>,
    /// Anonymous requests may use half of the memory, so that they cannot keep signed ones out.
    anonymous: Arc<Semaphore>,
    anonymous_max: u32,
    /// How long a request waits for its turn.
    wait: Duration,
}

impl Gatekeeper {
    pub(crate) fn new(requests: usize, wait: Duration) -> Self {
        Self {
            running: Arc::new(Semaphore::new(requests)),
            anonymous: Arc::new(Semaphore::new(requests / 2)),
            anonymous_max: (requests / 2) as u32,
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
        let turn = async {
            let mut anonymous = None;
            if signer.is_none() {
                let share = Arc::clone(&self.anonymous).acquire_many_owned(weight.min(self.anonymous_max));
                anonymous = Some(share.await.ok()?);
            }
            let _running = Arc::clone(&self.running).acquire_many_owned(weight).await.ok()?;
            Some(Place { _running, anonymous })
        };
        tokio::time::timeout(self.wait, turn).await.ok().flatten().ok_or_else(|| {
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
    // The document is held as it was sent, as it is rewritten, and as it is parsed.
    Ok(1 + (3 * length / REQUEST_BYTES) as u32)
}
