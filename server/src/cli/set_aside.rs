//! `lipno cluster set-aside`: its flags and what it prints. The work is in `http::api::set_aside`.

use crate::cli::client::{Client, Remote, whole};
use crate::cli::lake::{Answer, table};
use crate::cli::{self, SameConfigs, moves};
use crate::set_aside::{GivenBack, SetAsideEntry};
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;

const PATH: &str = "/cluster/v1/set-aside";
const ANSWER_WAIT: Duration = Duration::from_secs(40);

// Clap would show a doc comment as the subcommand's text.
#[derive(Debug, clap::Args)]
pub struct SetAsideArgs {
    /// The topic that had the records [default: list those of all topics]
    topic: Option<String>,
    /// Create this topic, and copy the records into it
    #[arg(long = "as", value_name = "NEW", requires = "topic")]
    new_topic: Option<String>,
    /// Also copy the records that the topic's table should have, and those of transactions that had not ended
    #[arg(long, requires = "new_topic")]
    all: bool,
    /// Delete the records for good
    #[arg(long, requires_all = ["topic", "yes"], conflicts_with = "new_topic")]
    discard: bool,
    /// Confirm --discard
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    remote: Remote,
    #[command(flatten)]
    configs: SameConfigs,
}

#[derive(Serialize, Deserialize)]
struct SetAsideListing {
    node_id: i32,
    set_aside: Vec<SetAsideEntry>,
}

impl SetAsideArgs {
    pub async fn run(self, before: cli::Args) -> Result<Answer, String> {
        let args = self.configs.after(before);
        let Some(topic) = self.topic.as_ref().filter(|_| self.discard || self.new_topic.is_some()) else {
            return list(&self.remote.client(&args).await?, self.topic.as_deref()).await;
        };

        lipno_broker::topic_admin::check_name(topic).map_err(|(_, why)| why)?;
        let client = self.remote.client_for_change(&args).await?;
        let path = format!("{PATH}/{topic}");
        if let Some(new_topic) = self.new_topic {
            let query = [("as", new_topic.clone()), ("all", self.all.to_string())];
            return given_back(
                whole(client.send(Method::POST, &path, &query).await?).await?,
                topic,
                &new_topic,
            );
        }

        let value = moves::ask(&client, Method::DELETE, &path, ANSWER_WAIT).await?;
        Ok(Answer {
            value,
            text: format!("the records of {topic} that this broker had set aside are deleted\n"),
            code: 0,
        })
    }
}

async fn list(client: &Client, topic: Option<&str>) -> Result<Answer, String> {
    let mut listing: SetAsideListing = moves::ask(client, Method::GET, PATH, ANSWER_WAIT).await?;
    listing.set_aside.retain(|entry| topic.is_none_or(|topic| entry.topic == topic));

    let row = |entry: &SetAsideEntry| {
        let why = if entry.is_cut {
            "the partition may lack them"
        } else {
            "their files were not seen in the lake"
        };
        let offsets = entry.offsets_text();
        vec![entry.topic.clone(), entry.partition.to_string(), offsets, why.into()]
    };
    let text = match listing.set_aside.first() {
        None => format!(
            "broker {} has no such records set aside; lipno cluster status names brokers that have\n",
            listing.node_id
        ),
        Some(first) => format!(
            "{}\nTo get them back as a new topic: lipno cluster set-aside {} --as NEW\n",
            table(
                &["topic", "partition", "offsets", "why"],
                &Vec::from_iter(listing.set_aside.iter().map(row))
            ),
            first.topic
        ),
    };
    Ok(Answer { value: json!(listing), text, code: 0 })
}

fn given_back(value: Value, topic: &str, new_topic: &str) -> Result<Answer, String> {
    if let Some(why) = value.get("error").and_then(Value::as_str) {
        return Err(why.into());
    }
    let counts = GivenBack::deserialize(&value).map_err(|e| format!("the answer cannot be read: {e}"))?;

    let mut text = format!("topic {new_topic} has {} records\n", counts.records);
    if counts.undecided_records > 0 {
        text += &format!(
            "{} records of transactions that had not ended are left out; --all copies them\n",
            counts.undecided_records
        );
    }
    if counts.unreadable_offsets > 0 {
        text += &format!(
            "{} offsets are damaged or missing in the files that were set aside\n",
            counts.unreadable_offsets
        );
    }
    text += &format!("They also stay set aside, until: lipno cluster set-aside {topic} --discard --yes\n");

    Ok(Answer { value, text, code: u8::from(counts.unreadable_offsets > 0) })
}
