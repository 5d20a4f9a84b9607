//! The open streams of a connection, in places that are used again.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::window::{ReceiveWindow, SendWindow};

/// A handle to a stream of a [`Connection`](crate::Connection). After the stream closes, it never refers to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StreamId {
    place: usize,
    number: u32,
}

impl StreamId {
    /// Returns the HTTP/2 stream identifier.
    pub const fn number(self) -> u32 {
        self.number
    }

    /// Returns a small slot index that is unique among open streams, so the caller can keep per-stream state in a `Vec`.
    /// Slots are reused after a stream closes.
    pub const fn place(self) -> usize {
        self.place
    }
}

/// How what is sent on a stream ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum End {
    /// More may come.
    #[default]
    Open,
    /// With the last of the data.
    Data,
    /// With trailers.
    Trailers,
}

/// An open stream.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// 0 in a free place.
    number: u32,
    /// When the stream was opened.
    pub(crate) opened: Duration,
    /// Whether the other side has sent all that it will.
    pub(crate) is_received: bool,
    /// Whether this side has sent all of its request.
    pub(crate) is_sent: bool,
    /// Bytes of data that have to come still, if the other side said how many there are.
    pub(crate) expected: Option<u64>,
    /// What the other side may send.
    pub(crate) receive: ReceiveWindow,
    /// Bytes that arrived and are not released yet.
    pub(crate) held: u32,
    /// The part of `held` that no longer counts against the connection's window.
    pub(crate) detached: u32,
    /// What may be sent to the other side.
    pub(crate) send: SendWindow,
    /// Whether the head of the answer was sent, or has come.
    pub(crate) is_answered: bool,
    /// Data that waits for its turn or for a window.
    pub(crate) queue: VecDeque<Bytes>,
    pub(crate) queued_bytes: usize,
    pub(crate) end: End,
    /// The block of trailers that wait for the data.
    pub(crate) trailers: Vec<u8>,
    /// Whether the stream is in the line of those that can send.
    pub(crate) is_in_line: bool,
}

/// Room that a closed stream leaves to the next one in its place; more is freed.
const KEPT_PIECES: usize = 16;
const KEPT_TRAILERS_BYTES: usize = 256;
/// Most streams whose late frames are told from mistakes.
const MAX_LEFT: usize = 64;
/// Places that a connection without open streams keeps.
const KEPT_PLACES: usize = 128;
/// In the index: the stream is closed.
const CLOSED: usize = usize::MAX;

/// All streams of a connection.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    places: Vec<Stream>,
    free: Vec<usize>,
    /// Number and place by number. Closed streams stay until they are at an end or in the majority.
    index: VecDeque<(u32, usize)>,
    /// Streams that ended here while the other side may still have been sending.
    left: VecDeque<u32>,
}

impl Streams {
    /// Opens a stream. Its number is greater than all before.
    pub(crate) fn open(&mut self, number: u32) -> (StreamId, &mut Stream) {
        let place = self.free.pop().unwrap_or_else(|| {
            self.places.push(Stream::default());
            self.places.len() - 1
        });
        self.index.push_back((number, place));
        let stream = &mut self.places[place];
        stream.number = number;
        (StreamId { place, number }, stream)
    }

    pub(crate) fn len(&self) -> usize {
        self.places.len() - self.free.len()
    }

    /// The open stream with this number.
    pub(crate) fn find(&self, number: u32) -> Option<StreamId> {
        // Nearly always the frame belongs to the latest request.
        let (_, place) = match self.index.back() {
            Some(latest) if latest.0 == number => *latest,
            _ => self.index[self.at(number)?],
        };
        (place != CLOSED).then_some(StreamId { place, number })
    }

    pub(crate) fn get(&mut self, id: StreamId) -> Option<&mut Stream> {
        let stream = self.places.get_mut(id.place)?;
        (stream.number == id.number).then_some(stream)
    }

    /// All open streams.
    pub(crate) fn all(&mut self) -> impl Iterator<Item = (StreamId, &mut Stream)> {
        let places = self.places.iter_mut().enumerate();
        places
            .filter(|(_, stream)| stream.number != 0)
            .map(|(place, stream)| {
                let number = stream.number;
                (StreamId { place, number }, stream)
            })
    }

    /// Closes a stream. Returns the bytes that still count against the connection's window.
    pub(crate) fn close(&mut self, id: StreamId) -> u32 {
        let Some(stream) = self.get(id) else {
            return 0;
        };
        let (held, is_received) = (stream.held - stream.detached, stream.is_received);
        stream.clear();
        self.free.push(id.place);
        if let Some(at) = self.at(id.number) {
            self.index[at].1 = CLOSED;
        }
        while self.index.back().is_some_and(|(_, place)| *place == CLOSED) {
            self.index.pop_back();
        }
        if self.index.len() > 2 * self.len() + 16 {
            self.index.retain(|(_, place)| *place != CLOSED);
        }
        if self.len() == 0 && self.places.len() > KEPT_PLACES {
            self.places = Vec::new();
            self.free = Vec::new();
            self.index = VecDeque::new();
        }
        if !is_received {
            self.leave(id.number);
        }
        held
    }

    /// Takes note that this side wants nothing more of a stream on which the other side may still be sending.
    pub(crate) fn leave(&mut self, number: u32) {
        if self.left.len() == MAX_LEFT {
            self.left.pop_front();
        }
        self.left.push_back(number);
    }

    /// Whether the stream was [left](Self::leave) lately.
    pub(crate) fn was_left(&self, number: u32) -> bool {
        self.left.contains(&number)
    }

    fn at(&self, number: u32) -> Option<usize> {
        self.index
            .binary_search_by_key(&number, |(number, _)| *number)
            .ok()
    }
}

impl Stream {
    /// Makes the place ready for another stream.
    fn clear(&mut self) {
        let mut queue = std::mem::take(&mut self.queue);
        let mut trailers = std::mem::take(&mut self.trailers);
        queue.clear();
        trailers.clear();
        *self = Self::default();
        if queue.capacity() <= KEPT_PIECES {
            self.queue = queue;
        }
        if trailers.capacity() <= KEPT_TRAILERS_BYTES {
            self.trailers = trailers;
        }
    }
}

#[cfg(test)]
mod tests;
