//! What writers and chunkservers do with what they hear, and a leader before it logs anything.

use gabion_chunkserver::storage::{NewChunk, Place, Record as StoredRecord, State as Stored};
use gabion_protocol::ids::{ChunkId, Generation, Ino, ReplicaNumber};

use super::masters::{self, Entry, Order, Ordered, Reply, Row};
use super::words::{
    Append, Bug, CHUNKS, Chunk, Content, Copy, Message, Number, Record, SEQUENCES, Sequence, Server, ServerState,
    State, Step, Told, Writer,
};

impl Append {
    pub(crate) fn chain(&self, chunk: Chunk) -> &'static [Server] {
        self.plan.grants[chunk as usize].chain
    }

    pub(crate) fn chunks(&self) -> impl Iterator<Item = Chunk> + use<> {
        0..self.plan.grants.len() as u8
    }

    pub(crate) fn of_writer(&self, writer: Writer) -> impl Iterator<Item = Chunk> + '_ {
        self.chunks()
            .filter(move |chunk| self.plan.grants[*chunk as usize].writer == writer)
    }

    /// The writer's next chunk.
    pub(crate) fn next_chunk(&self, state: &State, writer: Writer) -> Option<Chunk> {
        let taken = state.writers[writer as usize].taken;
        self.of_writer(writer).nth(taken as usize)
    }

    /// The record that a writer is appending.
    fn record(state: &State, writer: Writer) -> Record {
        writer * 2 + state.writers[writer as usize].ended
    }

    /// The writer begins with its next record, if it has more.
    pub(crate) fn begin(&self, state: &mut State, writer: Writer) {
        let doing = &mut state.writers[writer as usize];
        doing.step = Step::Over;
        if doing.ended == self.plan.appends[writer as usize] {
            return;
        }
        if !self.plan.heads_carry {
            return self.send_anew(state, writer);
        }
        doing.sequence += 1;
        let sequence = doing.sequence;
        if let Some(chunk) = self.take_chunk(state, writer) {
            state.writers[writer as usize].step = Step::Waiting(chunk);
            let record = Self::record(state, writer);
            state.network.send(Message::Append {
                chunk,
                record,
                sequence,
            });
        }
    }

    /// The writer sends its record with another command than before: nothing was done with the one before, and nothing will be.
    fn send_anew(&self, state: &mut State, writer: Writer) {
        state.writers[writer as usize].sequence += 1;
        self.push(state, writer);
    }

    /// The writer pushes its record down the next chain it has, for the command that it has begun.
    pub(crate) fn push(&self, state: &mut State, writer: Writer) {
        if let Some(chunk) = self.take_chunk(state, writer) {
            state.writers[writer as usize].step = Step::Putting(chunk);
            let content = Content {
                first: Self::record(state, writer),
                second: None,
            };
            state.network.send(Message::Put { chunk, hop: 0, content });
        }
    }

    /// The writer's next chunk. Without one it has failed.
    fn take_chunk(&self, state: &mut State, writer: Writer) -> Option<Chunk> {
        let next = self.next_chunk(state, writer);
        match next {
            Some(_) => state.writers[writer as usize].taken += 1,
            None => {
                state.writers[writer as usize].step = Step::Over;
                state.told[Self::record(state, writer) as usize] = Told::Failed;
            }
        }
        next
    }

    pub(crate) fn receive(&self, last: &State, message: Message) -> Option<State> {
        match message {
            // It waits there: see [`Self::leave`].
            Message::Append { .. } => None,
            Message::Put { chunk, hop, content } => self.store(last, chunk, hop, content),
            Message::Stored { chunk, hop: 0 } => self.command(last, chunk),
            Message::Stored { .. } => None,
            Message::Command(order) => self.propose(last, &[order]),
            Message::Carried { chunk, content } => self.propose(last, &self.orders(last, chunk, content)),
            Message::Answer {
                writer,
                sequence,
                reply,
            } => self.receive_reply(last, writer, sequence, reply),
            Message::Drop {
                chunk,
                server,
                number,
                term,
            } => self.drop_copy(last, chunk, server, number, term),
            Message::Copy {
                chunk,
                server,
                number,
                term,
            } => self.copy(last, chunk, server, number, term),
            Message::Dropped { chunk, server, number } => {
                self.log(last, Entry::ReplicaDropped { chunk, server, number })
            }
            Message::Copied {
                chunk,
                server,
                number,
                content,
            } => self.log(
                last,
                Entry::ReplicaMade {
                    chunk,
                    server,
                    number,
                    content,
                },
            ),
        }
    }

    /// An entry that nobody waits for is logged and agreed on, if it changes anything.
    pub(crate) fn log(&self, last: &State, entry: Entry) -> Option<State> {
        let (agreed, _) = self.masters.apply(&last.agreed, entry);
        (agreed != last.agreed).then(|| State { agreed, ..last.clone() })
    }

    /// Records leave the head that they were given to, in the first one's chunk (`pipeline::shared`). Whether they go alone
    /// or together is a matter of time (`protocol::gather`): here both may happen.
    pub(crate) fn leave(&self, last: &State, first: Chunk, second: Option<Chunk>) -> Option<State> {
        let mut left_head = last.left_head;
        let mut take = |chunk: Chunk| {
            let given = last.network.iter().find_map(|message| match *message {
                Message::Append { chunk: of, record, .. } if of == chunk => Some(record),
                _ => None,
            });
            let is_new = !std::mem::replace(&mut left_head[chunk as usize], true);
            given.filter(|_| is_new)
        };
        let content = Content {
            first: take(first)?,
            second: match second {
                Some(chunk) => Some(take(chunk)?),
                None => None,
            },
        };
        let last = State {
            left_head,
            ..last.clone()
        };
        self.store(&last, first, 0, content)
    }

    /// A server is asked to store a chunk (`Store::put_small`).
    fn store(&self, last: &State, chunk: Chunk, hop: u8, content: Content) -> Option<State> {
        let chain = self.chain(chunk);
        let (at, server) = (chunk as usize, chain[hop as usize]);
        let here = &last.servers[server as usize];
        // Refused, or under way; and asking again for what was answered adds nothing. That a token may have expired is
        // not looked at: nothing here rests on it.
        let answered = here.copies[at].is_some() && last.network.has(&Message::Stored { chunk, hop });
        if here.dropped[at] || here.asked[at] || answered {
            return None;
        }
        let number = self.masters.granted(chunk, server);
        let stored = here.copies[at].map(|copy| stored_record(copy.number, copy.content));
        let is_new = new_chunk(chunk, number).is_missing(&stored_record(number, content), stored.as_ref());
        let is_new = is_new.ok()?;
        let mut next = last.clone();
        let copy = |server: Server| Copy {
            number: self.masters.granted(chunk, server),
            content,
            synced: self.plan.whole_puts,
            rotten: false,
        };
        if self.plan.whole_puts {
            for server in chain {
                next.servers[*server as usize].copies[at] = Some(copy(*server));
            }
            self.stored(&mut next, chunk, hop, content);
            return Some(next);
        }
        let here = &mut next.servers[server as usize];
        if is_new {
            here.copies[at] = Some(copy(server));
        }
        here.asked[at] = true;
        if usize::from(hop) + 1 < chain.len() {
            let hop = hop + 1;
            next.network.send(Message::Put { chunk, hop, content });
        }
        Some(next)
    }

    pub(crate) fn may_acknowledge(&self, state: &State, chunk: Chunk, hop: u8) -> bool {
        let chain = self.chain(chunk);
        let here = &state.servers[chain[hop as usize] as usize];
        let synced = match here.copies[chunk as usize] {
            Some(copy) => copy.synced || self.plan.bug == Some(Bug::AckBeforeSync),
            None => false,
        };
        let is_last = usize::from(hop) + 1 == chain.len();
        let below = is_last
            || self.plan.bug == Some(Bug::HeadSpeaksForItself)
            || state.network.has(&Message::Stored { chunk, hop: hop + 1 });
        here.asked[chunk as usize] && synced && below
    }

    /// A server has a chunk, and so have all after it.
    pub(crate) fn acknowledge(&self, next: &mut State, chunk: Chunk, hop: u8) {
        let here = &mut next.servers[self.chain(chunk)[hop as usize] as usize];
        here.asked[chunk as usize] = false;
        if let Some(copy) = here.copies[chunk as usize] {
            self.stored(next, chunk, hop, copy.content);
        }
    }

    /// The answer goes up the chain. A head that was given the records goes on to the masters with them.
    fn stored(&self, next: &mut State, chunk: Chunk, hop: u8, content: Content) {
        next.network.send(Message::Stored { chunk, hop });
        if hop == 0 && next.left_head[chunk as usize] {
            next.network.send(Message::Carried { chunk, content });
        }
    }

    /// The orders of those whose records a head has put into a chunk, each with its writer's sequence.
    fn orders(&self, state: &State, chunk: Chunk, content: Content) -> Vec<Order> {
        let order = |record| {
            state.network.iter().find_map(|message| match *message {
                Message::Append {
                    record: of, sequence, ..
                } if of == record => Some(Order {
                    writer: record / 2,
                    sequence,
                    record,
                    chunk,
                    content,
                    members: self.plan.grants[chunk as usize].members(),
                }),
                _ => None,
            })
        };
        let foreign = |order: Order| Order {
            sequence: match self.plan.bug {
                Some(Bug::OrderOfTheCarrier) => order.sequence + SEQUENCES / 2,
                _ => order.sequence,
            },
            ..order
        };
        content.records().filter_map(order).map(foreign).collect()
    }

    /// The head's answer came: the writer tells the masters, with the servers that were pushed to.
    fn command(&self, last: &State, chunk: Chunk) -> Option<State> {
        let writer = self.plan.grants[chunk as usize].writer;
        let doing = last.writers[writer as usize];
        if doing.step != Step::Putting(chunk) {
            return None;
        }
        let record = Self::record(last, writer);
        let order = Order {
            writer,
            sequence: doing.sequence,
            record,
            chunk,
            content: Content {
                first: record,
                second: None,
            },
            members: self.plan.grants[chunk as usize].members(),
        };
        let mut next = last.clone();
        next.writers[writer as usize].step = Step::Commanding(order);
        next.network.send(Message::Command(order));
        Some(next)
    }

    /// The leader logs commands. It may have done so before: the client asks whoever it takes for the leader, again and
    /// again, and so does the head of a chain.
    fn propose(&self, last: &State, orders: &[Order]) -> Option<State> {
        let is_same = |one: &Order, other: &Order| (one.writer, one.sequence) == (other.writer, other.sequence);
        let is_known =
            |order: &&Order| last.pending.iter().any(|pending| is_same(pending, order)) || last.agreed.has_run(order);
        let known = orders.iter().filter(is_known).count() as u8;
        let mut next = last.clone();
        next.left.duplicates = last.left.duplicates.checked_sub(known)?;
        next.pending.extend(orders);
        if self.plan.bug == Some(Bug::AnswerBeforeAgreed) {
            let mut foreseen = next.agreed.clone();
            for order in &next.pending {
                let reply;
                (foreseen, reply) = self.masters.apply(&foreseen, Entry::Append(*order));
                next.network.send(answer(order, reply));
            }
        }
        Some(next)
    }

    /// A writer hears what became of its command.
    fn receive_reply(&self, last: &State, writer: Writer, sequence: Sequence, reply: Reply) -> Option<State> {
        let doing = last.writers[writer as usize];
        let is_own = match doing.step {
            Step::Commanding(_) => true,
            Step::Waiting(_) => false,
            Step::Putting(_) | Step::Over => return None,
        };
        if doing.sequence != sequence {
            return None;
        }
        let mut next = last.clone();
        let told = match reply {
            Reply::At(offset) => Told::At(offset),
            // Who carries a record does not say why it failed: its writer asks the masters itself, with the same command.
            Reply::Anew | Reply::Failed if !is_own => {
                self.next_chunk(last, writer)?;
                self.push(&mut next, writer);
                return Some(next);
            }
            Reply::Anew => {
                self.send_anew(&mut next, writer);
                return Some(next);
            }
            Reply::Failed => Told::Failed,
        };
        next.told[Self::record(last, writer) as usize] = told;
        next.writers[writer as usize].ended += 1;
        self.begin(&mut next, writer);
        Some(next)
    }

    /// A client that hears nothing takes its command for lost, wrongly.
    pub(crate) fn silence(&self, next: &mut State, writer: Writer) {
        self.send_anew(next, writer);
    }

    /// Whether a server obeys orders of a term; a higher one than ever is on its disk first (`Masters::accept`).
    fn accepts(here: &mut ServerState, term: u8) -> bool {
        let accepts = term >= here.term;
        here.term = here.term.max(term);
        accepts
    }

    /// A server is ordered to drop a copy (`storage::removal`).
    fn drop_copy(&self, last: &State, chunk: Chunk, server: Server, number: Number, term: u8) -> Option<State> {
        let mut next = last.clone();
        let here = &mut next.servers[server as usize];
        if !Self::accepts(here, term) {
            return None;
        }
        let at = chunk as usize;
        here.dropped[at] |= number == self.masters.granted(chunk, server);
        let is_there = here.copies[at].is_some_and(|copy| copy.number == number);
        if is_there || (self.plan.bug == Some(Bug::DropWithoutNumber)) {
            here.copies[at] = None;
            here.asked[at] = false;
        }
        // Also of a copy that was never here.
        next.network.send(Message::Dropped { chunk, server, number });
        (next != *last).then_some(next)
    }

    /// A server is ordered to make a copy: it verifies what a source gives (`repair::pull`).
    fn copy(&self, last: &State, chunk: Chunk, server: Server, number: Number, term: u8) -> Option<State> {
        let (at, content) = (chunk as usize, last.agreed.content(chunk)?);
        let given = |(source, number): (Server, Number)| {
            let copy = last.servers[source as usize].copies[at];
            copy.is_some_and(|copy| copy.number == number && !copy.rotten && copy.content == content)
        };
        let is_ordered = last.agreed.chunks[at].copies[server as usize] == Row::Copying(number);
        let here = &last.servers[server as usize];
        if !is_ordered || here.copies[at].is_some() || !last.agreed.live(chunk).any(given) {
            return None;
        }
        let mut next = last.clone();
        let here = &mut next.servers[server as usize];
        if !Self::accepts(here, term) {
            return None;
        }
        here.copies[at] = Some(Copy {
            number,
            content,
            synced: false,
            rotten: false,
        });
        Some(next)
    }

    /// What a leader tells a server of a row, again and again while it stands.
    pub(crate) fn order(&self, last: &State, chunk: Chunk, server: Server) -> Option<State> {
        let term = last.term;
        let order = match last.agreed.chunks[chunk as usize].orders[server as usize]? {
            Ordered::Drop(number) => Message::Drop {
                chunk,
                server,
                number,
                term,
            },
            Ordered::Copy(number) => Message::Copy {
                chunk,
                server,
                number,
                term,
            },
        };
        sends(last, order)
    }

    pub(crate) fn report(&self, last: &State, chunk: Chunk, server: Server) -> Option<State> {
        let copy = last.servers[server as usize].copies[chunk as usize]?;
        let is_background = copy.number != self.masters.granted(chunk, server);
        let is_done = is_background && (copy.synced || self.plan.bug == Some(Bug::CopyBeforeSync));
        let Copy { number, content, .. } = copy;
        let copied = Message::Copied {
            chunk,
            server,
            number,
            content,
        };
        is_done.then(|| sends(last, copied))?
    }

    /// A reader takes the file's chunks from the copies that count, one server's if that has a good one.
    pub(crate) fn read(&self, last: &State, preferred: Server) -> State {
        let mut next = last.clone();
        next.left.reads -= 1;
        next.seen.clear();
        for extent in &last.agreed.extents {
            let chunk = extent.chunk;
            let copies = || last.agreed.live(chunk).map(|(server, _)| server);
            let first = copies().find(|server| *server == preferred);
            let given = |server: Server| last.servers[server as usize].copies[chunk as usize];
            let mut given = first.into_iter().chain(copies()).filter_map(given);
            let is_right = |copy: &Copy| {
                let is_right = !copy.rotten && Some(copy.content) == last.agreed.content(chunk);
                next.rot_passed |= !is_right;
                is_right || self.plan.bug == Some(Bug::UnverifiedRead)
            };
            let bytes = given.find(is_right).map_or_else(Vec::new, |copy| match copy.rotten {
                true => vec![b'?'; copy.content.bytes().len()],
                false => copy.content.bytes(),
            });
            match bytes.get(extent.from..extent.from + extent.length) {
                Some(bytes) => next.seen.extend(bytes),
                None => next.seen.push(b'?'),
            }
        }
        next
    }

    pub(crate) fn crash(last: &State, server: Server, keeps: bool) -> State {
        let mut next = last.clone();
        next.left.crashes -= 1;
        let here = &mut next.servers[server as usize];
        for copy in &mut here.copies {
            match copy {
                Some(unsynced) if !unsynced.synced && keeps => unsynced.synced = true,
                Some(unsynced) if !unsynced.synced => {
                    *copy = None;
                    next.bytes_lost = true;
                }
                _ => {}
            }
        }
        here.asked = [false; CHUNKS];
        here.dropped = [false; CHUNKS];
        next
    }

    /// The next entry is agreed on.
    pub(crate) fn agree(&self, last: &State) -> State {
        let mut next = last.clone();
        let order = next.pending.remove(0);
        let (agreed, reply) = self.masters.apply(&last.agreed, Entry::Append(order));
        next.agreed = agreed;
        next.network.send(answer(&order, reply));
        next
    }
}

fn answer(order: &Order, reply: Reply) -> Message {
    Message::Answer {
        writer: order.writer,
        sequence: order.sequence,
        reply,
    }
}

fn sends(last: &State, message: Message) -> Option<State> {
    if last.network.has(&message) {
        return None;
    }
    let mut next = last.clone();
    next.network.send(message);
    Some(next)
}

/// A copy as a chunkserver is asked to store it.
fn new_chunk(chunk: Chunk, number: Number) -> NewChunk {
    NewChunk {
        chunk: ChunkId::from_bytes([0; ChunkId::BYTES]),
        generation: Generation(1),
        replica: ReplicaNumber(number.into()),
        owner: Ino(chunk.into()),
        file_offset: 0,
        bytes_max: u64::MAX,
    }
}

/// A copy as its server's index has it.
fn stored_record(number: Number, content: Content) -> StoredRecord {
    let (length, crc) = masters::sum(content);
    StoredRecord {
        state: Stored::Sealed,
        place: Place::Blob,
        generation: Generation(1),
        replica: ReplicaNumber(number.into()),
        owner: Ino(0),
        file_offset: 0,
        length,
        crc,
        crcs: Vec::new(),
        hint: Default::default(),
    }
}
