//! `lipno user ...`: the cluster's users and their passwords.
//!
//! Invariant: a password is never an argument, because every user of the machine can see arguments.
//!
//! Called by `program`.

use crate::admin::{Request, socket};
use crate::cli::{self, SameConfigs};
use clap::{Args, Subcommand};
use lipno_broker::config::source::providers::{read_text, text_of};
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

/// Add, list and delete users, on the machine of a running broker
#[derive(Debug, Args)]
pub struct UserArgs {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, Subcommand)]
enum What {
    /// Add a user for SCRAM, PLAIN and HTTP
    Add(Named),
    /// Give a user a new password, which ends its sessions
    Password(Named),
    /// Delete a user, which ends its sessions
    #[command(alias = "remove")]
    Delete {
        name: String,
        #[command(flatten)]
        configs: SameConfigs,
    },
    /// List the users
    List {
        /// Print one JSON object
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        configs: SameConfigs,
    },
}

#[derive(Debug, Args)]
struct Named {
    name: String,
    /// File with the password; - is stdin [default: what is piped in, or else a random one, which is printed]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Make a random password and print it, without reading stdin
    #[arg(long, conflicts_with = "password_file")]
    random: bool,
    #[command(flatten)]
    configs: SameConfigs,
}

/// 32 hexadecimal digits of 122 random bits, which need no quotes in any client's configs.
pub(crate) fn random_password() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

/// In a loop or a piped script, standard input has the next lines, which nobody meant as a password.
const WAYS: &str = "use --password-file - to read it there, or --random to leave standard input alone";

/// `None` if the caller gave none.
fn given_password(file: Option<&Path>) -> Result<Option<String>, String> {
    let text = match file {
        Some(path) if path != Path::new("-") => read_text(path)?,
        None if std::io::stdin().is_terminal() => String::new(),
        _ => text_of(std::io::stdin()).map_err(|why| format!("stdin: {why}"))?,
    };
    match text.lines().count() {
        0 if file.is_none() => Ok(None),
        1 => Ok(Some(text)),
        n if file.is_none() => {
            Err(format!("a password is one line, but standard input has {n} lines: {WAYS}"))
        }
        n => Err(format!("a password is one line, but {n} lines were given")),
    }
}

async fn set_password(
    before: cli::Args,
    Named { name, password_file, random, configs }: Named,
    is_new: bool,
) -> Result<String, String> {
    if let Some(bare) = name.strip_prefix("User:").filter(|_| is_new) {
        return Err(format!("ACLs say {name}, but the user's name is {bare}"));
    }
    let given = if random { None } else { given_password(password_file.as_deref())? };
    if given.is_some() && password_file.is_none() {
        eprintln!("lipno: the password of {name} is taken from standard input: {WAYS}");
    }
    let password = given.clone().unwrap_or_else(random_password);
    socket::ask(
        &configs.after(before),
        &Request::SetPassword { name: name.clone(), password: password.clone(), is_new },
    )
    .await?
    .told();
    let done = format!("The user {name} {}.", if is_new { "was added" } else { "has a new password" });
    if given.is_some() {
        return Ok(format!("{done}\n"));
    }
    // Scripts take stdout as the password.
    eprintln!("{done} The password is shown only this once:");
    Ok(format!("{password}\n"))
}

impl UserArgs {
    /// Returns the text for stdout. `before` are the flags that stood before the subcommand.
    pub async fn run(self, before: cli::Args) -> Result<String, String> {
        match self.what {
            What::Add(named) => set_password(before, named, true).await,
            What::Password(named) => set_password(before, named, false).await,
            What::Delete { name, configs } => {
                socket::ask(&configs.after(before), &Request::DeleteUser { name: name.clone() })
                    .await?
                    .told();
                Ok(format!("The user {name} was deleted.\n"))
            }
            What::List { json, configs } => {
                let users = socket::ask(&configs.after(before), &Request::Users).await?.told().users;
                if json {
                    return Ok(format!("{}\n", serde_json::json!({ "users": users })));
                }
                let line = |user: &crate::admin::User| {
                    let rank = if user.is_super_user { "\tsuper user" } else { "" };
                    format!("{}\t{}{rank}\n", crate::admin::printable(&user.name), user.mechanisms.join(","))
                };
                Ok(users.iter().map(line).collect())
            }
        }
    }
}
