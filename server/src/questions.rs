//! Routes each question of another broker to the part of the program that answers it. `run` calls `listen`.

use crate::cluster::balancer;
use crate::heal;
use crate::http::console;
use crate::http::relay::{self, Relayed};
use crate::import::{self, Imports};
use crate::mirror::Mirrors;
use bytes::{BufMut, Bytes, BytesMut};
use lake::service::questions;
use lake::service::state::LakeService;
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask::{AskError, PeerAnswer, plain, reach};
use lipno_broker::transactions::hanging;
use protocol::ids::TopicPartition;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Weak};

/// The questions that are not the lake's. Their names must differ from those, because one message carries either.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// What `heal::peers::Question` says.
    Damage(TopicPartition, heal::peers::Question),
    /// What `hanging::Question` says.
    Hanging(hanging::Question),
    /// What `relay::Question` says.
    Http(relay::Question),
    /// What `console::questions::Question` says.
    Console(console::questions::Question),
    /// A call of the schema registry; the answer is a `registry::Reply`.
    Schemas(registry::Call),
    /// For the broker that runs the imports; the answer is an `import::Reply`.
    Imports(import::Command),
    /// The answer is `mirror::status::Reports`.
    Mirrors,
    /// The answer is a `LoadReport`.
    Load,
    /// For the controller; the answer is a `BalanceStatus`.
    Balance,
}

/// The parts of the program that answer, beside the broker and the lake.
#[derive(Clone)]
pub struct Answerers {
    pub imports: Weak<Imports>,
    pub mirrors: Weak<Mirrors>,
    pub relayed: Relayed,
}

/// Answers other brokers from now on, and lets DeleteTopics reach them.
pub fn listen(broker: &Arc<Broker>, lake: &Arc<LakeService>, answerers: Answerers) {
    let (of, weak) = (Arc::downgrade(broker), Arc::downgrade(lake));
    broker.calls.answer_with(Box::new(move |question| {
        let both = of.upgrade().zip(weak.upgrade());
        let task = both.map(|(broker, lake)| {
            lake.shared.runtime.clone().spawn(serve(broker, lake, answerers.clone(), question))
        });
        Box::pin(async move {
            let Some(task) = task else { return Bytes::new() };
            task.await.unwrap_or_default()
        })
    }));
    let of = Arc::downgrade(broker);
    broker.hurry.ask_others_with(Box::new(move |topic, patience| {
        let broker = of.upgrade();
        Box::pin(async move {
            let Some(broker) = broker else { return Vec::new() };
            questions::last_rows(&broker, topic, patience).await
        })
    }));
}

async fn serve(broker: Arc<Broker>, lake: Arc<LakeService>, answerers: Answerers, question: Bytes) -> Bytes {
    let (said, bytes) = match answer(&broker, &lake, &answerers, &question).await {
        Ok(PeerAnswer { json: said, bytes }) => (Ok(said), bytes),
        Err(why) => (Err(why.to_string()), Bytes::new()),
    };
    // Read after the answer, so that whatever the answer no longer lists as held was committed in this image or before.
    let version = broker.metadata.image().version;
    let Ok(json) = serde_json::to_vec(&(version, said)) else { return Bytes::new() };
    let mut all = BytesMut::with_capacity(4 + json.len() + bytes.len());
    all.put_u32(json.len() as u32);
    all.put_slice(&json);
    all.put_slice(&bytes);
    all.freeze()
}

async fn answer(
    broker: &Arc<Broker>,
    lake: &Arc<LakeService>,
    answerers: &Answerers,
    question: &[u8],
) -> Result<PeerAnswer, AskError> {
    let of_lake = match serde_json::from_slice(question) {
        Ok((version, question)) => {
            reach(broker, version).await?;
            return questions::answer(broker, lake, question).await;
        }
        Err(e) => e,
    };
    let (version, question) = serde_json::from_slice(question)
        .map_err(|e| AskError::Refused(format!("it does not know this question: {of_lake}; {e}")))?;
    reach(broker, version).await?;
    match question {
        Question::Damage(id, question) => heal::peers::answer(broker, id, question).await,
        Question::Hanging(question) => hanging::answer(broker, question).await,
        Question::Console(question) => console::questions::answer(broker, lake, question).await,
        Question::Schemas(call) => plain(lipno_broker::registry::here(broker, call).await),
        Question::Imports(command) => {
            let imports = answerers.imports.upgrade().ok_or_else(|| AskError::refused("it is stopping"))?;
            plain(imports.answer(broker, command).await)
        }
        Question::Mirrors => {
            plain(answerers.mirrors.upgrade().map(|mirrors| mirrors.here()).unwrap_or_default())
        }
        Question::Load => plain(balancer::report(broker).await?),
        Question::Balance => plain(balancer::status_here(broker)),
        Question::Http(question) => {
            let served = answerers.relayed.lock().clone();
            relay::answer(broker, served, question).await
        }
    }
}
