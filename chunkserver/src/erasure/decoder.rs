//! Computes a range of an encoded chunk, or of one of its shards, from the other shards.
//!
//! A range is decoded at once if enough shards have all of it intact. Otherwise it is decoded block by block, each block from the
//! shards in which that block is intact.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::buffer::Pool;
use gabion_protocol::erasure::{Footer, Layout, SHARD_ALIGNMENT, ShardHint, compute};
use gabion_protocol::limits::BLOCK_BYTES;
use gabion_protocol::messages::data::ReplicaRecord;
use gabion_protocol::messages::master::StripeInfo;
use gabion_protocol::{ChunkId, ErrorCode, WireError, checksum};

use super::cache::{KnownStripe, StripeCache};
use super::memory::{Memory, Reservation};
use super::shards::{Purpose, ShardReader, Unreadable, within_shard};
use crate::masters::Masters;
use crate::peers::Peers;
use crate::sources::each_block;
use crate::storage::{Packet, Store};
use crate::throttle::{Priority, Throttle};

/// Memory for the shards that are read on behalf of clients.
const CLIENT_BYTES: u32 = 28 << 20;
/// Memory for the shards that are read for encoding, repair and verification.
const BACKGROUND_BYTES: u32 = 24 << 20;
/// Memory for decoded bytes that have not been sent yet.
const ANSWER_BYTES: u32 = 20 << 20;
/// Longest time for decoding one packet for a client, including the wait for memory. The client then asks another proxy, and the
/// memory is free for stripes that can be read.
const CLIENT_TIME: Duration = Duration::from_secs(5);

/// What all decoders of a chunkserver share. Clones share it too.
#[derive(Debug, Clone)]
pub(crate) struct Stripes {
    cache: Arc<StripeCache>,
    shards: Arc<ShardReader>,
    for_clients: Memory,
    for_background: Memory,
    pub(super) for_answers: Memory,
}

impl Stripes {
    pub(crate) fn new(store: Store, masters: Masters, peers: Peers) -> Self {
        Self {
            cache: Arc::new(StripeCache::new(masters.clone())),
            shards: Arc::new(ShardReader::new(store, masters, peers)),
            for_clients: Memory::new(CLIENT_BYTES),
            for_background: Memory::new(BACKGROUND_BYTES),
            for_answers: Memory::new(ANSWER_BYTES),
        }
    }

    /// Reserves the memory to read `range` from every shard of a stripe, and to compute one more such range.
    pub(crate) async fn reserve(&self, purpose: Purpose, layout: Layout, range: &Range<u64>) -> Reservation {
        let memory = match purpose {
            Purpose::Client => &self.for_clients,
            Purpose::Background => &self.for_background,
        };
        let bytes = Pool::capacity_for((range.end - range.start) as usize) as u64;
        memory.reserve((layout.scheme().shards() as u64 + 1) * bytes).await
    }

    /// Reads `range` from every shard of `stripe`, and returns the bytes in the order of the shards.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if any shard cannot be read.
    pub(crate) async fn read_all(&self, stripe: &StripeInfo, range: &Range<u64>) -> Result<Vec<Packet>, WireError> {
        let all: Vec<usize> = (0..stripe.layout.scheme().shards()).collect();
        let reading = self
            .shards
            .gather((stripe, Purpose::Background), &all, (all.len(), None), range);
        let mut found = reading.await?;
        found.sort_by_key(|(index, _)| *index);
        Ok(found.into_iter().map(|(_, bytes)| bytes).collect())
    }
}

/// Computes `length` bytes of the shard `target` from `sources`, on a thread that may block. With a `throttle` it waits for its turn.
///
/// # Errors
/// [`ErrorCode::Internal`] if the sources do not suffice, or if the server is stopping.
pub(crate) async fn compute_on_thread(
    throttle: Option<&(Throttle, Priority)>,
    layout: Layout,
    sources: Vec<(usize, Packet)>,
    (target, length): (usize, u64),
) -> Result<Bytes, WireError> {
    let _turn = match throttle {
        Some((throttle, priority)) => throttle.turn(*priority).await,
        None => None,
    };
    let computing = tokio::task::spawn_blocking(move || {
        let sources: Vec<(usize, &[u8])> = sources
            .iter()
            .map(|(index, packet)| (*index, &packet.bytes()[..]))
            .collect();
        compute(layout.scheme(), &sources, target, length as usize)
    });
    let computed = computing.await.ok().flatten().map(Bytes::from);
    computed.ok_or_else(|| {
        WireError::new(
            ErrorCode::Internal,
            format!("cannot compute shard {target} of a stripe"),
        )
    })
}

/// Decodes one chunk that has a stripe, or one shard.
#[derive(Debug)]
pub(crate) struct Decoder<'a> {
    stripes: &'a Stripes,
    id: ChunkId,
    purpose: Purpose,
    known: Arc<KnownStripe>,
    /// Limits the computing.
    pub(crate) throttle: Option<(Throttle, Priority)>,
    /// Whether a shard may be read from its own replica, if too few other shards are left.
    pub(super) may_copy: bool,
}

impl<'a> Decoder<'a> {
    /// Returns a decoder for the chunk or shard `id`.
    ///
    /// # Errors
    /// [`ErrorCode::BadToken`] if it has no stripe; [`ErrorCode::Unreachable`] if no master answers.
    pub(crate) async fn new(stripes: &'a Stripes, id: ChunkId, purpose: Purpose) -> Result<Self, WireError> {
        Ok(Self {
            stripes,
            id,
            purpose,
            known: stripes.cache.get(id, None).await?,
            throttle: None,
            may_copy: true,
        })
    }

    /// Returns the shape of the stripe.
    pub(crate) fn layout(&self) -> Layout {
        self.known.info.layout
    }

    /// Returns the index of the shard that is decoded, or `None` if the whole chunk is.
    pub(crate) fn index(&self) -> Option<usize> {
        self.known.info.index_of(self.id)
    }

    /// Returns the length and CRC of what is decoded.
    pub(crate) fn length_and_crc(&self) -> (u64, u32) {
        let stripe = &self.known.info;
        let shard = self
            .index()
            .and_then(|index| Some((stripe.layout.shard_length(index), stripe.shard(index)?.crc)));
        shard.unwrap_or_else(|| (stripe.layout.length(), stripe.crc))
    }

    /// Returns whether the stripe cannot afford to lose another shard.
    pub(crate) fn is_at_risk(&self) -> bool {
        let (stripe, scheme) = (&self.known.info, self.layout().scheme());
        let promising = (0..scheme.shards()).filter(|index| self.stripes.shards.is_promising(stripe, *index));
        promising.count() <= scheme.data()
    }

    /// Returns the record and the hint of some shard of the stripe. They name the file that the chunk was written for.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if no shard's server answers.
    pub(crate) async fn describe(&mut self) -> Result<(ReplicaRecord, ShardHint), WireError> {
        match self.describe_once().await {
            Ok(described) => Ok(described),
            Err(error) => self.renew_after(error).await?.describe_once().await,
        }
    }

    async fn describe_once(&self) -> Result<(ReplicaRecord, ShardHint), WireError> {
        let (shards, stripe) = (&self.stripes.shards, &self.known.info);
        for index in shards.ranked(stripe, 0..stripe.shards.len()) {
            if let Some(record) = shards.describe(stripe, index).await
                && let Some(hint) = ShardHint::from_hint(&record.hint).filter(|hint| hint.chunk == stripe.chunk)
            {
                return Ok((record, hint));
            }
        }
        let message = format!("cannot decode chunk {}: none of its shards can be read", stripe.chunk);
        Err(WireError::new(ErrorCode::Unreachable, message))
    }

    /// Returns verified whole blocks of the chunk or data shard from `offset` on, which must be the start of a block. It returns at
    /// most `most` bytes, and stops at the next place where a shard could end.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if too few shards can be read; [`ErrorCode::Internal`] if the result is wrong;
    /// [`ErrorCode::Busy`] if a client would wait too long.
    pub(crate) async fn read(&mut self, offset: u64, most: u64) -> Result<Packet, WireError> {
        let (layout, length) = (self.layout(), self.length_and_crc().0);
        let end = (offset + most)
            .min((offset + 1).next_multiple_of(SHARD_ALIGNMENT))
            .min(length);
        let part = match self.index() {
            Some(index) => (offset < end && !layout.is_parity(index)).then_some((index, offset..end)),
            None => layout.parts(offset..end).next(),
        };
        let Some((index, range)) = part else {
            let message = format!("cannot decode chunk {}: it has no data at offset {offset}", self.id);
            return Err(WireError::new(ErrorCode::InvalidArgument, message));
        };
        let (id, purpose) = (self.id, self.purpose);
        let decoding = async {
            let _memory = self.stripes.reserve(purpose, layout, &range).await;
            match self.data(index, &range).await {
                Ok(packet) => Ok(packet),
                Err(error) => self.renew_after(error).await?.data(index, &range).await,
            }
        };
        let packet = match purpose {
            Purpose::Client => tokio::time::timeout(CLIENT_TIME, decoding).await.map_err(|_| {
                let message = format!("cannot decode chunk {id} in time: this chunkserver is busy, or others are slow");
                WireError::new(ErrorCode::Busy, message)
            })?,
            Purpose::Background => decoding.await,
        };
        Ok(packet?.moved_to(offset))
    }

    /// Returns `range` of every data shard. The caller must verify the bytes, and reserve the memory.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if too few shards can be read.
    pub(crate) async fn data_shards(&mut self, range: &Range<u64>) -> Result<Vec<Packet>, WireError> {
        match self.all_data(range).await {
            Ok(data) => Ok(data),
            Err(error) => self.renew_after(error).await?.all_data(range).await,
        }
    }

    async fn all_data(&self, range: &Range<u64>) -> Result<Vec<Packet>, WireError> {
        match self.all_data_at_once(range).await {
            Err(unreadable) if unreadable.met_damage => {}
            data => return Ok(data?),
        }
        let mut shards = vec![Vec::new(); self.layout().scheme().data()];
        for block in each_block(range) {
            let data = Box::pin(self.all_data_at_once(&block)).await?;
            shards
                .iter_mut()
                .zip(data)
                .for_each(|(blocks, packet)| blocks.push(packet));
        }
        shards.iter().map(|blocks| self.concat(range, blocks)).collect()
    }

    async fn all_data_at_once(&self, range: &Range<u64>) -> Result<Vec<Packet>, Unreadable> {
        let (layout, sources) = (self.layout(), self.sources(None, range).await?);
        let mut data = Vec::new();
        for index in 0..layout.scheme().data() {
            data.push(match sources.iter().find(|(source, _)| *source == index) {
                Some((_, packet)) => packet.clone(),
                None => Packet::computed(range.start, self.compute(sources.clone(), index, range).await?),
            });
        }
        Ok(data)
    }

    /// Prepares a second attempt after `error`, with a new description of the stripe: shards may have moved, and tokens expired.
    /// Returns `error` if there is no newer description.
    async fn renew_after(&mut self, error: WireError) -> Result<&Self, WireError> {
        let newer = self.stripes.cache.get(self.id, Some(&self.known)).await?;
        if Arc::ptr_eq(&newer, &self.known) {
            return Err(error);
        }
        // If the chunk has been encoded anew, the offsets that were computed for the old stripe are wrong.
        let is_same = newer.info.layout == self.layout();
        self.known = newer;
        if is_same { Ok(self) } else { Err(error) }
    }

    /// Returns `range` of the data shard `index`.
    async fn data(&self, index: usize, range: &Range<u64>) -> Result<Packet, WireError> {
        if let Some(copied) = self.copy(index, range).await {
            return Ok(copied);
        }
        match self.data_at_once(index, range).await {
            Err(unreadable) if unreadable.met_damage => {}
            data => return Ok(data?),
        }
        let mut blocks = Vec::new();
        for block in each_block(range) {
            blocks.push(Box::pin(self.data_at_once(index, &block)).await?);
        }
        self.concat(range, &blocks)
    }

    fn concat(&self, range: &Range<u64>, blocks: &[Packet]) -> Result<Packet, WireError> {
        let joined = Packet::concat(self.id, range.start, blocks);
        joined.map_err(|error| WireError::new(ErrorCode::Internal, error.to_string()))
    }

    async fn data_at_once(&self, index: usize, range: &Range<u64>) -> Result<Packet, Unreadable> {
        let (sources, crcs) = tokio::join!(self.sources(Some(index), range), self.writers_crcs(index, range));
        let mut sources = sources?;
        if let Some(at) = sources.iter().position(|(source, _)| *source == index) {
            // These bytes have been checked against the CRCs that are stored with them.
            return Ok(sources.swap_remove(at).1);
        }
        // Without an intact footer nothing can be decoded, but the shard's own blocks may do.
        let crcs = match crcs {
            Ok(crcs) => crcs,
            Err(error) if self.may_copy => return self.read_one(&[index], range).await.map_err(|_| error.into()),
            Err(error) => return Err(error.into()),
        };
        let bytes = self.compute(sources, index, range).await?;
        Packet::verify(self.id, range.start, crcs, bytes).map_err(|error| {
            tracing::error!(chunk = %self.id, index, %error, "decoded data does not match the writer's checksums");
            // The code must not be `Corrupt`. This server may be at fault, and another one may decode the stripe correctly.
            let message = format!(
                "cannot decode chunk {}: the result does not match its checksums",
                self.id
            );
            WireError::new(ErrorCode::Internal, message).into()
        })
    }

    /// Reads `range` from the first of the shards `candidates` that has it.
    async fn read_one(&self, candidates: &[usize], range: &Range<u64>) -> Result<Packet, Unreadable> {
        let stripe = (&self.known.info, self.purpose);
        let reading = self.stripes.shards.gather(stripe, candidates, (1, None), range);
        Ok(Box::pin(reading).await?.swap_remove(0).1)
    }

    /// Reads `range` from the shard `index` itself, if that is worth trying and succeeds soon. A client avoids a server for a while
    /// after one slow answer, and decoding all that server's shards would then slow the others down too.
    async fn copy(&self, index: usize, range: &Range<u64>) -> Option<Packet> {
        let (shards, stripe, is_whole) = (&self.stripes.shards, &self.known.info, self.index().is_none());
        if !(is_whole || self.purpose == Purpose::Client) || !shards.is_promising(stripe, index) {
            return None;
        }
        let only = [index];
        let reading = tokio::time::timeout(2 * self.purpose.patience(), self.read_one(&only, range));
        let packet = reading.await.ok()?.ok()?;
        // The client may have come here because the shard has wrong bytes with matching CRCs.
        let is_right = is_whole
            || self
                .writers_crcs(index, range)
                .await
                .is_ok_and(|crcs| crcs == packet.crcs());
        is_right.then_some(packet)
    }

    /// Returns the CRCs that the blocks in `range` of the data shard `index` must have.
    async fn writers_crcs(&self, index: usize, range: &Range<u64>) -> Result<Vec<u32>, WireError> {
        let all = self.known.block_crcs.get_or_try_init(|| self.read_footer()).await?;
        let block = |offset: u64| (self.layout().range(index).start + offset).div_ceil(BLOCK_BYTES as u64) as usize;
        Ok(all[block(range.start)..block(range.end)].to_vec())
    }

    /// Reads `range` from as many shards as decoding needs. The shard `target` is tried last, and is enough by itself.
    async fn sources(&self, target: Option<usize>, range: &Range<u64>) -> Result<Vec<(usize, Packet)>, Unreadable> {
        let (shards, stripe) = (&self.stripes.shards, &self.known.info);
        // The last data shard may end within a block, but the others can only be read in whole blocks.
        let range = &(range.start..range.end.next_multiple_of(BLOCK_BYTES as u64));
        let others = (0..stripe.shards.len()).filter(|index| Some(*index) != target);
        let mut candidates = shards.ranked(stripe, others);
        // Beyond its end a shard consists of zeros, even if its server is down.
        candidates.sort_by_key(|index| !within_shard(stripe.layout, *index, range).is_empty());
        candidates.extend(target.filter(|_| self.may_copy));
        let needed = (stripe.layout.scheme().data(), target);
        // Clients repeat a failed read every few moments, and must not keep this server busy with the shards that are left.
        let may_be_read = |index: &usize| {
            within_shard(stripe.layout, *index, range).is_empty() || !shards.is_hopeless(stripe, *index)
        };
        let left: Vec<usize> = candidates.iter().copied().filter(may_be_read).collect();
        if self.purpose == Purpose::Client
            && left.len() < needed.0
            && !target.is_some_and(|target| left.contains(&target))
        {
            let message = format!(
                "cannot decode chunk {}: only {} of the {} shards needed can be read",
                stripe.chunk,
                left.len(),
                needed.0
            );
            return Err(WireError::new(ErrorCode::Unreachable, message).into());
        }
        shards.gather((stripe, self.purpose), &candidates, needed, range).await
    }

    async fn compute(
        &self,
        sources: Vec<(usize, Packet)>,
        index: usize,
        range: &Range<u64>,
    ) -> Result<Bytes, WireError> {
        let stored = within_shard(self.layout(), index, range);
        compute_on_thread(
            self.throttle.as_ref(),
            self.layout(),
            sources,
            (index, stored.end - stored.start),
        )
        .await
    }

    /// Reads the writer's block CRCs from a parity shard, and checks that they combine to the CRC of the chunk.
    async fn read_footer(&self) -> Result<Arc<[u32]>, WireError> {
        let (shards, stripe, layout) = (&self.stripes.shards, &self.known.info, self.layout());
        let parity = shards.ranked(stripe, layout.scheme().data()..layout.scheme().shards());
        let packet = self.read_one(&parity, &layout.footer_range()).await?;
        let footer = Footer::decode(packet.bytes()).filter(|footer| {
            (footer.chunk, footer.layout) == (stripe.chunk, layout)
                && checksum::combine_blocks(&footer.block_crcs, layout.length()) == stripe.crc
        });
        footer.map(|footer| footer.block_crcs.into()).ok_or_else(|| {
            let message = format!(
                "cannot decode chunk {}: the footer of a parity shard does not match it",
                stripe.chunk
            );
            WireError::new(ErrorCode::Internal, message)
        })
    }
}
