//! The file format of pprof: a gzipped protobuf message of samples, each a stack and a count.
//!
//! # Layout
//! `profile.proto` of github.com/google/pprof. Texts are numbers in a table of strings; functions and places in them have
//! ids from 1.

use std::collections::HashMap;
use std::io::{self, Write as _};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use flate2::Compression;
use flate2::write::GzEncoder;
use varve_proto::wire::{put_int64, put_len_delimited, put_uint64, put_varint};

/// A place in the source, as a stack names it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Frame {
    pub(super) function: String,
    pub(super) file: String,
    pub(super) line: u32,
}

impl Frame {
    /// A place in `function`. Release builds know its name alone, so that the file has to say which one it is:
    /// `apply` in `server/src/apply/state.rs` becomes `server::apply::state::apply`.
    pub(super) fn new(function: String, file: String, line: u32) -> Self {
        let module = file.rsplit_once("/src/").and_then(|(before, module)| {
            let module = module.trim_end_matches(".rs").replace('/', "::");
            Some(format!("{}::{module}", before.rsplit('/').next()?))
        });
        let is_bare = !function.starts_with('<')
            && function
                .split('<')
                .next()
                .is_some_and(|name| !name.contains("::"));
        let function = match module {
            Some(module) if is_bare => format!("{module}::{function}"),
            _ => function,
        };
        Self {
            function,
            file,
            line,
        }
    }
}

/// A kind of figure and its unit, such as `cpu` and `nanoseconds`.
pub(super) type SampleType = (&'static str, &'static str);

/// A profile under construction.
#[derive(Debug, Default)]
pub(super) struct Profile {
    /// The fields that are written already.
    fields: BytesMut,
    /// Numbers of the texts, in the order of which they are written in the end.
    strings: HashMap<String, u64>,
    order: Vec<String>,
    places: HashMap<Frame, u64>,
}

impl Profile {
    /// A profile whose samples have these figures each.
    pub(super) fn new(figures: &[SampleType]) -> Self {
        let mut profile = Self::default();
        // The first text is the empty one.
        profile.string("");
        for figure in figures {
            let figure = profile.figure(*figure);
            put_len_delimited(&mut profile.fields, 1, &figure);
        }
        profile
    }

    /// Adds a stack, innermost place first, with its figures.
    pub(super) fn add(&mut self, stack: impl IntoIterator<Item = Frame>, figures: &[i64]) {
        let mut places = BytesMut::new();
        for place in stack {
            let id = self.place(place);
            put_varint(&mut places, id);
        }
        let mut values = BytesMut::new();
        for figure in figures {
            put_varint(&mut values, figure.cast_unsigned());
        }
        let mut sample = BytesMut::new();
        put_len_delimited(&mut sample, 1, &places);
        put_len_delimited(&mut sample, 2, &values);
        put_len_delimited(&mut self.fields, 2, &sample);
    }

    /// The file. `period` is how much lies between two samples.
    pub(super) fn finish(
        mut self,
        began: SystemTime,
        took: Duration,
        (figure, period): (SampleType, i64),
    ) -> io::Result<Vec<u8>> {
        let nanos = |time: Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
        let figure = self.figure(figure);
        let since = began.duration_since(UNIX_EPOCH).unwrap_or_default();
        put_int64(&mut self.fields, 9, nanos(since));
        put_int64(&mut self.fields, 10, nanos(took));
        put_len_delimited(&mut self.fields, 11, &figure);
        put_int64(&mut self.fields, 12, period);
        for text in &self.order {
            put_len_delimited(&mut self.fields, 6, text.as_bytes());
        }
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(&self.fields)?;
        packed.finish()
    }

    fn figure(&mut self, (kind, unit): SampleType) -> BytesMut {
        let mut figure = BytesMut::new();
        put_uint64(&mut figure, 1, self.string(kind));
        put_uint64(&mut figure, 2, self.string(unit));
        figure
    }

    fn string(&mut self, text: &str) -> u64 {
        if let Some(number) = self.strings.get(text) {
            return *number;
        }
        let number = self.order.len() as u64;
        self.strings.insert(text.to_owned(), number);
        self.order.push(text.to_owned());
        number
    }

    /// The id of a place. Its function gets the same one.
    fn place(&mut self, place: Frame) -> u64 {
        if let Some(id) = self.places.get(&place) {
            return *id;
        }
        let id = self.places.len() as u64 + 1;
        let (name, file) = (self.string(&place.function), self.string(&place.file));
        let mut function = BytesMut::new();
        put_uint64(&mut function, 1, id);
        // Without a name of the system (field 3), readers leave the other as it is.
        put_uint64(&mut function, 2, name);
        put_uint64(&mut function, 4, file);
        put_len_delimited(&mut self.fields, 5, &function);
        let mut line = BytesMut::new();
        put_uint64(&mut line, 1, id);
        put_uint64(&mut line, 2, u64::from(place.line));
        let mut location = BytesMut::new();
        put_uint64(&mut location, 1, id);
        put_len_delimited(&mut location, 4, &line);
        put_len_delimited(&mut self.fields, 4, &location);
        self.places.insert(place, id);
        id
    }
}

#[cfg(test)]
mod tests;
