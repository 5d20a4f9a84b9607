//! A watch stream that is open on several members, and the part of its responses that does not depend on timing.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use super::node::{DEADLINE, Node};
use super::response::Response;
use crate::grpc::{Call, Received};
use crate::requests::{Body, Request};

/// etcd sends past events every 100 ms. Before that, two streams can look equal although one lacks events.
const CATCH_UP: Duration = Duration::from_millis(150);
const POLL: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(super) struct Watch {
    pub(super) step: usize,
    pub(super) request: Request,
    calls: Vec<Call>,
    /// The watchers for which the stream has a cancellation.
    canceled: Vec<i64>,
}

impl Watch {
    /// Returns once every member has processed the messages.
    pub(super) fn open(step: usize, request: &Request, nodes: &mut [Node]) -> Result<Self> {
        let mut extended = request.clone();
        let last = Request::new(
            "Watch",
            &json!({"create_request": {"key": "bGFzdA==", "watch_id": 999}}),
        )?;
        if let (Body::Grpc { messages, .. }, Body::Grpc { messages: last, .. }) =
            (&mut extended.body, last.body)
        {
            messages.extend(last);
        }
        let messages = extended.messages()?;
        let count = |field| {
            messages
                .iter()
                .filter(|message| message.get(field).is_some())
                .count()
        };
        let is_processed = |received: &Received| {
            let response = Response::from_grpc("Watch", received).unwrap_or_default();
            let messages = response.body.as_array().into_iter().flatten();
            messages
                .filter(|message| message["created"] == true)
                .count()
                >= count("create_request")
        };
        let mut calls = Vec::new();
        for node in nodes {
            let mut call = node.start(&extended, true)?;
            call.wait(DEADLINE, is_processed);
            calls.push(call);
        }
        Ok(Self {
            step,
            request: request.clone(),
            calls,
            canceled: messages
                .iter()
                .filter_map(|message| Some(watch_id(message.get("cancel_request")?)))
                .collect(),
        })
    }

    /// Returns each member's responses, as soon as they `agree` or when the deadline has passed. No write may follow
    /// `quiet_since`.
    pub(super) fn finish(
        mut self,
        quiet_since: Instant,
        agree: impl Fn(&[Response]) -> bool,
    ) -> Result<Vec<Response>> {
        let began = Instant::now();
        loop {
            let mut responses = Vec::new();
            for call in &mut self.calls {
                let received = call.wait(POLL, |_| false);
                responses.push(summarize(
                    Response::from_grpc("Watch", &received)?,
                    &self.canceled,
                ));
            }
            if quiet_since.elapsed() > CATCH_UP && agree(&responses)
                || began.elapsed() > DEADLINE / 3
            {
                return Ok(responses);
            }
            std::thread::sleep(5 * POLL);
        }
    }
}

fn watch_id(message: &Value) -> i64 {
    message["watch_id"].as_i64().unwrap_or_default()
}

/// Groups the responses by watcher, and drops progress notifications and the batching of events.
fn summarize(mut response: Response, canceled: &[i64]) -> Response {
    let mut watchers = BTreeMap::<String, Vec<Value>>::new();
    for mut message in response.body.as_array().cloned().unwrap_or_default() {
        let items = match message.get_mut("events").map(Value::take) {
            // A cancellation races with the events, and with the notice of a compaction.
            _ if canceled.contains(&watch_id(&message)) && message["created"].is_null() => {
                Vec::new()
            }
            Some(Value::Array(events)) => events,
            _ if message["created"] == true => vec![message.clone()],
            _ if message["canceled"] == true => vec![
                json!({"compact_revision": message["compact_revision"], "cancel_reason": message["cancel_reason"]}),
            ],
            _ => Vec::new(),
        };
        if !items.is_empty() {
            watchers
                .entry(watch_id(&message).to_string())
                .or_default()
                .extend(items);
        }
    }
    response.body = watchers.into_iter().collect();
    response
}
