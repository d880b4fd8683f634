//! Erasure coding.

use crate::erasure::Layout;
use crate::messages::golden::*;

#[rustfmt::skip]
pub(crate) fn erasure() -> Vec<String> {
    use master::{
        Admin, DirectoryPolicy, EncodeOrder, ErasureAnswer, ErasurePolicy, ErasureRequest, ErasureSavings, ErasureUsage, FoundShard,
        FoundStripe, LostStripe, Order, OrderResult, Query, Replica, ReplicaSource, Call, Response, ShardInfo, StripeInfo, StripeState,
    };
    let (scheme, chunk, replica) = ("2+2".parse().unwrap(), token().grant.chunk, ReplicaNumber(9));
    let (layout, path) = (Layout::new(scheme, 3 << 20).unwrap(), || FsPath::parse("/a").unwrap());
    let shard = ShardInfo { chunk, crc: 5, replicas: vec![Replica { server: ServerId(3), token: token(), healthy: true }] };
    let stripe = |state| StripeInfo { chunk, crc: 6, layout, state, shards: vec![None, Some(shard.clone())], servers: vec![access()] };
    let sources = vec![ReplicaSource { access: access(), token: token() }];
    let orders = [
        Order::Encode(EncodeOrder { shard: chunk, replica, index: 3, chunk, generation: Generation(2), crc: 6, layout, sources }),
        Order::CheckStripe(stripe(StripeState::Encoding)),
    ];
    let found = FoundStripe { layout, shards: vec![None, Some(FoundShard { chunk, crc: 5, replicas: vec![(ServerId(3), replica)] })] };
    let requests = [
        ErasureRequest::Set { path: path(), scheme: Some(scheme), after_ms: 300, ignores_racks: true },
        ErasureRequest::Clear { path: path() },
        ErasureRequest::List { after: Some(Ino(4)) },
        ErasureRequest::Survey { path: path(), cursor: None },
        ErasureRequest::Decode { path: path(), cursor: Some(vec![7]) },
        ErasureRequest::Attach(vec![LostStripe { chunk, crc: 6, has_replicas: true, stripe: found }]),
    ];
    let policy = ErasurePolicy { scheme, after_ms: 300, ignores_racks: false };
    let policy = DirectoryPolicy { directory: Ino(4), path: "/a".to_owned(), policy };
    let usage = ErasureUsage {
        encoded: 1, saved: 2, decoding: 3, queued: 4, recent: 5, too_small: 6, little_saving: 7, many_replicas: 8, too_few_servers: 9,
        no_policy: 10,
    };
    let responses = [
        Response::Erasure(ErasureAnswer::Done),
        Response::Erasure(ErasureAnswer::Policies(vec![policy.clone()])),
        Response::Erasure(ErasureAnswer::Surveyed { policy: Some(policy), usage, cursor: Some(vec![7]) }),
        Response::Stripe(Some(Box::new(stripe(StripeState::Encoded)))),
        Response::Stripe(Some(Box::new(stripe(StripeState::Decoding)))),
        Response::ErasureSavings(ErasureSavings { encoded_bytes: 1, saved_bytes: 2 }),
    ];
    let mut all = lines("order", &orders);
    all.extend(lines("order result", &[OrderResult::StripeChecked { first_shard: chunk, failure: Some("f".to_owned()) }]));
    all.extend(request_lines(&requests.map(Admin::Erasure).map(Call::Admin)));
    all.extend(lines("query", &[Query::Stripe { chunk }, Query::ErasureSavings]));
    all.extend(lines("master response", &responses));
    all.extend(lines("data request", &[data::Request::ReadForClient { token: token(), offset: 300, length: 301 }]));
    all
}
