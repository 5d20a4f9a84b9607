//! Events in etcd's JSON.
use super::{Action, Event};
use crate::json::{Reader, Writer};
use crate::malformed::Malformed;
use crate::node::Node;
use crate::time::Time;

/// What most events take.
const JSON_BYTES: usize = 1024;

impl Event {
    /// Encodes the response body, without the trailing newline. The prefix `namespace`, normally `/1`, is stripped from
    /// all paths, and [`refresh`](Self::refresh) is omitted.
    pub fn to_json(&self, namespace: &str) -> Vec<u8> {
        let mut out = Writer::with_capacity(JSON_BYTES);
        self.write_nodes(&mut out, namespace.as_bytes());
        out.close(b'}');
        out.into_bytes()
    }

    /// Decodes an event from JSON.
    pub fn from_json(json: &[u8]) -> Result<Self, Malformed> {
        let mut text = Reader::new(json);
        let event = Self::read(&mut text)?;
        text.end()?;
        Ok(event)
    }

    /// Writes the event as the history has it.
    pub(crate) fn write(&self, out: &mut Writer) {
        self.write_nodes(out, b"");
        if self.refresh {
            out.field("refresh", true);
        }
        out.close(b'}');
    }

    /// Writes an event that is not ended yet.
    fn write_nodes(&self, out: &mut Writer, namespace: &[u8]) {
        out.open(b'{');
        out.key("action").string(self.action.as_str().as_bytes());
        out.key("node");
        write_node(out, &self.node, namespace);
        if let Some(node) = &self.prev_node {
            out.key("prevNode");
            write_node(out, node, namespace);
        }
    }

    pub(crate) fn read(text: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (mut action, mut node, mut prev_node, mut refresh) = (None, None, None, false);
        text.open(b'{')?;
        while let Some(key) = text.key()? {
            match &key[..] {
                b"action" => {
                    let word = text.string()?;
                    let known = Action::ALL
                        .into_iter()
                        .find(|action| action.as_str().as_bytes() == word);
                    action = Some(known.ok_or(text.error("unknown action"))?);
                }
                b"node" => node = Some(read_node(text)?),
                b"prevNode" => prev_node = Some(read_node(text)?),
                b"refresh" => refresh = text.bool()?,
                _ => text.skip()?,
            }
        }
        let node = node.ok_or(text.error("an event has no node"))?;
        Ok(Self {
            action: action.ok_or(text.error("an event has no action"))?,
            etcd_index: node.modified_index,
            node,
            prev_node,
            refresh,
        })
    }
}

/// Writes a node and all in it.
fn write_node(out: &mut Writer, node: &Node, namespace: &[u8]) {
    // Directories that are not finished, with what is still to come in them.
    let mut open = Vec::new();
    let mut next = Some(node);
    loop {
        if let Some(node) = next {
            write_head(out, node, namespace);
            if !node.nodes.is_empty() {
                out.key("nodes").open(b'[');
            }
            open.push((node, node.nodes.iter()));
        }
        let Some((node, rest)) = open.last_mut() else {
            return;
        };
        next = rest.next();
        if next.is_none() {
            if !node.nodes.is_empty() {
                out.close(b']');
            }
            write_tail(out, node);
            open.pop();
        }
    }
}

fn write_head(out: &mut Writer, node: &Node, namespace: &[u8]) {
    out.open(b'{');
    let key = node.key.as_bytes();
    let key = key.strip_prefix(namespace).unwrap_or(key);
    if !key.is_empty() {
        out.key("key").string(key);
    }
    if let Some(value) = &node.value {
        out.key("value").string(value.as_bytes());
    }
    if node.dir {
        out.field("dir", true);
    }
    if let Some(time) = node.expiration {
        out.key("expiration").string(time.to_string().as_bytes());
    }
    if node.ttl != 0 {
        out.field("ttl", node.ttl);
    }
}

fn write_tail(out: &mut Writer, node: &Node) {
    if node.modified_index != 0 {
        out.field("modifiedIndex", node.modified_index);
    }
    if node.created_index != 0 {
        out.field("createdIndex", node.created_index);
    }
    out.close(b'}');
}

/// Reads a node and all in it.
fn read_node(text: &mut Reader<'_>) -> Result<Node, Malformed> {
    text.open(b'{')?;
    let mut node = Node::default();
    // The directories around the node.
    let mut around = Vec::new();
    loop {
        let Some(key) = text.key()? else {
            let Some(mut dir): Option<Node> = around.pop() else {
                return Ok(node);
            };
            dir.nodes.push(node);
            node = dir;
            if text.element()? {
                text.open(b'{')?;
                around.push(std::mem::take(&mut node));
            }
            continue;
        };
        match &key[..] {
            b"key" => node.key = text.string()?.into(),
            b"value" => node.value = Some(text.string()?.into()),
            b"dir" => node.dir = text.bool()?,
            b"expiration" => {
                let time = Time::parse(text.string()?);
                node.expiration = Some(time.ok_or(text.error("invalid timestamp"))?);
            }
            b"ttl" => node.ttl = text.integer()?,
            b"modifiedIndex" => node.modified_index = text.integer()?,
            b"createdIndex" => node.created_index = text.integer()?,
            b"nodes" => {
                text.open(b'[')?;
                if text.element()? {
                    text.open(b'{')?;
                    around.push(std::mem::take(&mut node));
                }
            }
            _ => text.skip()?,
        }
    }
}
