//! Reads files in a process of its own, so that no file can take the broker's memory or end it.
//!
//! ```text
//! request: one byte that carries the open file, length u32, JSON        answer: frames of kind u8, length u32, bytes
//! ```
//!
//! Invariant: the process ends when its `FileReader` is dropped, or the broker ends.

use crate::allocator;
use bytes::{Buf, Bytes, BytesMut};
use files::{FileError, Input, ReadOptions, Survey};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags,
};
use rustix::process::{Resource, Rlimit};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, BufWriter, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::ops::ControlFlow;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;

/// The hidden subcommand that runs `serve`.
pub const SUBCOMMAND: &str = "read-files";
const MEMORY_BYTES_MAX: u64 = 1 << 30;
const FRAME_BYTES_MAX: usize = 64 << 20;
const BUFFER_BYTES: usize = 256 * 1024;
const NICENESS: i32 = 5;
/// A file has this long for each answer, and a second more for so many of its bytes.
const PATIENCE: Duration = Duration::from_secs(120);
const BYTES_A_SECOND_MIN: u64 = 20_000;
// The kinds of frames. The last of each answer has an `Outcome`.
const RECORD: u8 = 0;
const OUTCOME: u8 = 1;

#[derive(Debug, thiserror::Error, Serialize, Deserialize)]
pub enum ReadError {
    /// The same bytes will fail again.
    #[error("{0}")]
    Bad(String),
    #[error("it could not be read now: {0}")]
    Failed(String),
}

impl From<FileError> for ReadError {
    fn from(error: FileError) -> ReadError {
        match error {
            FileError::Bad(why) => ReadError::Bad(why),
            other => ReadError::Failed(other.to_string()),
        }
    }
}

fn failed(why: impl ToString) -> ReadError {
    ReadError::Failed(why.to_string())
}

/// The survey, if that was asked for.
type Outcome = Result<Option<Survey>, ReadError>;

#[derive(Serialize, Deserialize)]
struct Request {
    name: String,
    options: ReadOptions,
    scratch: PathBuf,
    /// With it the records are asked for, and without it the survey.
    survey: Option<Survey>,
}

fn write_frame(out: &mut impl Write, kind: u8, bytes: &[u8]) -> io::Result<()> {
    out.write_all(&[kind])?;
    out.write_all(&(bytes.len() as u32).to_be_bytes())?;
    out.write_all(bytes)
}

/// `None` once the broker has closed the socket.
fn receive(mut socket: &std::os::unix::net::UnixStream) -> io::Result<Option<(File, Request)>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    rustix::net::recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty())?;
    let file = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut files) => files.next(),
        _ => None,
    });
    let Some(file) = file else { return Ok(None) };

    let mut len = [0; 4];
    socket.read_exact(&mut len)?;
    let mut json = vec![0; u32::from_be_bytes(len) as usize];
    socket.read_exact(&mut json)?;
    Ok(Some((file.into(), serde_json::from_slice(&json)?)))
}

/// The process itself. Its standard input is the socket.
pub fn serve() -> io::Result<()> {
    let most = rustix::process::getrlimit(Resource::Data)
        .current
        .map_or(MEMORY_BYTES_MAX, |own| own.min(MEMORY_BYTES_MAX));
    rustix::process::setrlimit(Resource::Data, Rlimit { current: Some(most), maximum: Some(most) })?;
    rustix::process::setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    rustix::process::nice(NICENESS)?;

    let socket = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, &socket);
    while let Some((file, Request { name, options, scratch, survey })) = receive(&socket)? {
        let input = Input {
            file: &file,
            name: &name,
            options: &options,
            scratch: &scratch,
            progress: &AtomicU64::new(0),
        };
        let mut written = Ok(());
        let outcome = match &survey {
            None => files::survey(input).map(Some),
            Some(survey) => files::read(input, survey, &mut |record| {
                written = write_frame(&mut out, RECORD, record.value);
                if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })
            .map(|()| None),
        };

        written?;
        let outcome: Outcome = outcome.map_err(ReadError::from);
        write_frame(&mut out, OUTCOME, &serde_json::to_vec(&outcome)?)?;
        out.flush()?;
    }
    Ok(())
}

struct Process {
    child: Child,
    socket: UnixStream,
    input: BytesMut,
    patience: Duration,
    /// Its last answer has not been read to the end.
    is_busy: bool,
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error means that it has ended already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

impl Process {
    fn start() -> io::Result<Process> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;

        // This path also leads to the running program after an upgrade has replaced its file.
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0("lipno")
            .arg(SUBCOMMAND)
            .env_clear()
            .env(allocator::OPTIONS_VARIABLE, allocator::FOR_LIMITED_COMMAND);
        let child =
            command.stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Process {
            child,
            socket: UnixStream::from_std(ours)?,
            input: BytesMut::new(),
            patience: PATIENCE,
            is_busy: false,
        })
    }

    async fn ask(&mut self, file: &File, request: &Request) -> io::Result<()> {
        self.is_busy = true;
        self.patience = PATIENCE + Duration::from_secs(file.metadata()?.len() / BYTES_A_SECOND_MIN);

        let send_file = || {
            let files = [file.as_fd()];
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            control.push(SendAncillaryMessage::ScmRights(&files));
            Ok(rustix::net::sendmsg(&self.socket, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?)
        };
        self.socket.async_io(Interest::WRITABLE, send_file).await?;

        let json = serde_json::to_vec(request)?;
        self.socket.write_all(&[&(json.len() as u32).to_be_bytes(), &json[..]].concat()).await
    }

    /// Why the process has closed its socket.
    fn ended(&mut self) -> ReadError {
        drop(self.child.kill());
        let signal = self.child.wait().ok().and_then(|status| status.signal());
        let crashes =
            [rustix::process::Signal::ABORT, rustix::process::Signal::SEGV].map(|signal| signal.as_raw());
        match signal {
            Some(signal) if crashes.contains(&signal) => {
                ReadError::Bad(format!("reading it takes more than {} MiB of memory", MEMORY_BYTES_MAX >> 20))
            }
            _ => failed("the reading process has ended"),
        }
    }

    async fn fill(&mut self, len: usize) -> Result<(), ReadError> {
        while self.input.len() < len {
            self.input.reserve(BUFFER_BYTES);
            match tokio::time::timeout(self.patience, self.socket.read_buf(&mut self.input)).await {
                Ok(Ok(1..)) => {}
                Ok(_) => return Err(self.ended()),
                Err(_) => {
                    return Err(ReadError::Bad(format!(
                        "reading it takes more than {} s",
                        self.patience.as_secs()
                    )));
                }
            }
        }
        Ok(())
    }

    /// The next record, or else the outcome.
    async fn frame(&mut self) -> Result<ControlFlow<Option<Survey>, Bytes>, ReadError> {
        self.fill(1 + size_of::<u32>()).await?;
        let kind = self.input.get_u8();
        let len = self.input.get_u32() as usize;
        if len > FRAME_BYTES_MAX {
            return Err(ReadError::Bad(format!("a record has more than {FRAME_BYTES_MAX} bytes")));
        }

        self.fill(len).await?;
        let bytes = self.input.split_to(len).freeze();
        if kind == RECORD {
            return Ok(ControlFlow::Continue(bytes));
        }
        self.is_busy = false;
        serde_json::from_slice::<Outcome>(&bytes).map_err(failed)?.map(ControlFlow::Break)
    }
}

/// Reads one file after another. Its process starts with the first.
pub struct FileReader {
    options: ReadOptions,
    scratch: PathBuf,
    process: Option<Process>,
}

impl FileReader {
    pub fn new(options: &ReadOptions, scratch: &Path) -> FileReader {
        FileReader { options: options.clone(), scratch: scratch.into(), process: None }
    }

    /// Ends the process until the next file comes.
    pub fn rest(&mut self) {
        self.process = None;
    }

    async fn ask(
        &mut self,
        file: &File,
        name: &str,
        survey: Option<&Survey>,
    ) -> Result<&mut Process, ReadError> {
        let idle = self.process.take().filter(|process| !process.is_busy);
        let process = self.process.insert(idle.map_or_else(Process::start, Ok).map_err(failed)?);

        let request = Request {
            name: name.into(),
            options: self.options.clone(),
            scratch: self.scratch.clone(),
            survey: survey.cloned(),
        };
        process.ask(file, &request).await.map_err(failed)?;
        Ok(process)
    }

    pub async fn survey(&mut self, file: &File, name: &str) -> Result<Survey, ReadError> {
        let answer = self.ask(file, name, None).await?.frame().await?;
        answer.break_value().flatten().ok_or_else(|| failed("the reading process gave no survey"))
    }

    /// Begins the second pass, whose records `next` gives.
    pub async fn begin(&mut self, file: &File, name: &str, survey: &Survey) -> Result<(), ReadError> {
        self.ask(file, name, Some(survey)).await.map(drop)
    }

    pub async fn next(&mut self) -> Result<Option<Bytes>, ReadError> {
        let process = self
            .process
            .as_mut()
            .filter(|process| process.is_busy)
            .ok_or_else(|| failed("no file is being read"))?;
        process.frame().await.map(ControlFlow::continue_value)
    }
}
