//! `xtask conform [--full] [--cold] [--only TEXT]`: real clients and tools against a broker, `tests/conform`.
//!
//! Builds the broker in the dev profile, as the tests do, prepares pinned toolchains in the cache folder (Python
//! environments, jars through Maven, our Java classes, the drivers in Go and for Node) and runs the client suite under
//! pytest. A missing toolchain is skipped by name on a person's machine and fails under CI. kcat is a Debian package: it is
//! named when missing, never installed. `--full` gives each case three times its time and the main job more kills;
//! `--clients-table` runs the client libraries alone and writes docs/use/clients.md. `--resume FILE` leaves out the cases that
//! passed in an earlier run with this file. `--install` only prepares the toolchains, and prints the path of `pytest`.

use crate::process::{self, cache, check, has, root};
use crate::tools::{self, lacks};
use crate::{skips, sql};
use std::collections::BTreeMap;
use std::collections::hash_map::DefaultHasher;
use std::ffi::OsStr;
use std::hash::{Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Cases mostly wait, for sessions to end and programs to start: they use a processor for a quarter of their time. With five
/// at once, members of groups come too late on a busy machine.
const JOBS: &str = "4";

/// A folder of the cache that is complete once its marker stands in it; its name follows what it is made of.
pub fn prepared(
    name: &str,
    inputs: &[PathBuf],
    make: impl FnOnce(&Path) -> Result<(), String>,
) -> Result<PathBuf, String> {
    let mut hasher = DefaultHasher::new();
    for path in inputs {
        let bytes = std::fs::read(path).map_err(|e| format!("{}: {e}", path.display()))?;
        bytes.hash(&mut hasher);
    }
    let dir = cache().join("conform").join(format!("{name}-{:016x}", hasher.finish()));
    let marker = dir.join(".complete");
    if marker.is_file() {
        return Ok(dir);
    }
    let failed = |e: std::io::Error| format!("{}: {e}", dir.display());
    if dir.exists() {
        std::fs::remove_dir_all(&dir).map_err(failed)?;
    }
    std::fs::create_dir_all(&dir).map_err(failed)?;
    println!("preparing {}", dir.display());
    make(&dir)?;
    std::fs::write(&marker, "").map_err(failed)?;
    Ok(dir)
}

pub fn python(conform: &Path) -> Result<PathBuf, String> {
    environment("python", "python3", conform.join("requirements.txt"))
}

/// A Python environment with what a file requires; its `python`.
pub fn environment(name: &str, python: &str, requirements: PathBuf) -> Result<PathBuf, String> {
    let dir = prepared(name, std::slice::from_ref(&requirements), |dir| {
        check(Command::new(python).args(["-m", "venv"]).arg(dir))?;
        let mut pip = Command::new(dir.join("bin/python"));
        pip.args(["-m", "pip", "install", "--quiet", "--no-deps", "--disable-pip-version-check"]);
        // Most modules are never imported, and Python compiles the others at their first use.
        pip.arg("--no-compile");
        check(pip.arg("--requirement").arg(&requirements))
    })?;
    Ok(dir.join("bin/python"))
}

/// The folder of the jars that a pom names.
fn jars(name: &str, pom: &Path) -> Result<PathBuf, String> {
    prepared(name, &[pom.to_path_buf()], |dir| {
        let mut mvn = Command::new("mvn");
        // It ends before the JVM's optimising compiler pays off.
        let own = std::env::var("MAVEN_OPTS").unwrap_or_default();
        mvn.env("MAVEN_OPTS", format!("-XX:TieredStopAtLevel=1 {own}"));
        mvn.args(["--quiet", "--batch-mode", "-Dstyle.color=never", "--file"]).arg(pom);
        check(mvn.arg("dependency:copy-dependencies").arg(format!("-DoutputDirectory={}", dir.display())))
    })
}

/// The folder of Kafka's jars and the folder of our classes.
fn java(conform: &Path) -> Result<(PathBuf, PathBuf), String> {
    let pom = conform.join("pom.xml");
    let jars = jars("jars", &pom)?;
    let sources = [
        "Host.java",
        "Clients.java",
        "Member.java",
        "Driver.java",
        "JoinCount.java",
        "Sharing.java",
        "WordCount.java",
        "FolderStorage.java",
    ]
    .map(|f| conform.join("java").join(f));
    let log4j = conform.join("java/log4j2.properties");
    let inputs: Vec<PathBuf> = sources.iter().chain([&pom, &log4j]).cloned().collect();
    let classes = prepared("classes", &inputs, |dir| {
        let mut javac = Command::new("javac");
        javac.args(["-Xlint:all", "-Werror", "-cp"]).arg(format!("{}/*", jars.display()));
        javac.arg("-d").arg(dir).args(&sources);
        check(&mut javac)?;
        std::fs::copy(&log4j, dir.join("log4j2.properties")).map(|_| ()).map_err(|e| e.to_string())
    })?;
    Ok((jars, classes))
}

/// The folder of the drivers that are written in Go.
fn go(conform: &Path) -> Result<PathBuf, String> {
    let source = conform.join("drivers/go");
    let files = ["go.mod", "go.sum", "line/line.go", "line/admin.go", "line/security.go"];
    let small = ["pgx/main.go", "registry/main.go"];
    let franz =
        ["franz/main.go", "franz/admin.go", "franz/console.go", "franz/security.go", "franz/share.go"];
    let sarama =
        ["sarama/main.go", "sarama/copy.go", "sarama/admin.go", "sarama/terraform.go", "sarama/security.go"];
    let inputs: Vec<PathBuf> =
        files.iter().chain(&small).chain(&franz).chain(&sarama).map(|f| source.join(f)).collect();
    prepared("go", &inputs, |dir| {
        let mut go = Command::new("go");
        go.arg("build").arg("-C").arg(&source).arg("-o").arg(dir);
        check(go.args(["./franz", "./sarama", "./pgx", "./registry"]))
    })
}

/// The folder of the drivers that run on Node, with their libraries.
fn node(conform: &Path) -> Result<PathBuf, String> {
    of_npm("node", &conform.join("drivers/node"), &["kafkajs.js", "registry.js"])
}

/// A folder with what checks the console in its `node_modules`.
pub fn browser_tools() -> Result<PathBuf, String> {
    of_npm("browser-tools", &root().join("tests/conform/browser"), &[])
}

/// A folder with the packages that `source` locks, and with copies of these files of it.
fn of_npm(name: &str, source: &Path, files: &[&str]) -> Result<PathBuf, String> {
    let inputs =
        Vec::from_iter(["package.json", "package-lock.json"].iter().chain(files).map(|f| source.join(f)));
    prepared(name, &inputs, |dir| {
        for file in &inputs {
            let name = file.file_name().unwrap_or_default();
            std::fs::copy(file, dir.join(name)).map_err(|e| format!("{}: {e}", file.display()))?;
        }
        let mut npm = Command::new("npm");
        check(npm.arg("--prefix").arg(dir).args([
            "ci",
            "--ignore-scripts",
            "--no-audit",
            "--no-fund",
            "--silent",
        ]))
    })
}

/// A program as conda-forge builds it. `<program>.txt` pins its package.
pub fn of_conda(folder: &Path, program: &str) -> Result<PathBuf, String> {
    let pinned = folder.join(format!("{program}.txt"));
    let dir = prepared(program, std::slice::from_ref(&pinned), |dir| {
        let mut mamba = Command::new("micromamba");
        mamba.args(["create", "--quiet", "--yes", "--channel", "conda-forge", "--file"]).arg(&pinned);
        check(mamba.arg("--prefix").arg(dir.join("env")))
    })?;
    Ok(dir.join("env/bin").join(program))
}

/// The major version of a `java`.
fn java_version(java: &Path) -> Option<u32> {
    let version = process::output(&java.to_string_lossy(), &["--version"]).ok()?;
    version.split_whitespace().nth(1)?.split('.').next()?.parse().ok()
}

/// There is a `java`, and it is new enough for the client suite.
pub fn has_java() -> bool {
    has("java") && java_version(Path::new("java")).is_some_and(|version| version >= 25)
}

/// The `java` of an installed package that Spark runs on. Its Hadoop calls what Java 24 removed.
pub fn java_17() -> Option<PathBuf> {
    let homes = std::fs::read_dir("/usr/lib/jvm").into_iter().flatten().flatten();
    homes.map(|home| home.path().join("bin/java")).find(|java| java_version(java) == Some(17))
}

/// There is a `python3`, it is new enough for the client suite, and it can make environments.
pub fn has_python() -> bool {
    let is_new = "import ensurepip, sys; sys.exit(sys.version_info < (3, 14))";
    has("python3") && process::output("python3", &["-c", is_new]).is_ok()
}

const KNOWN: &str =
    "[--full] [--cold] [--only TEXT] [--part NAME] [--clients-table] [--resume FILE] [--install]";

/// The client suite's own arguments. Values follow a `=`, or pytest would take them for paths when it looks for its settings.
fn passed_on(args: &[String]) -> Result<Vec<String>, String> {
    let mut words = args.iter();
    let mut out = Vec::new();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--full" | "--cold" => out.push(word.clone()),
            "--install" => {}
            "--clients-table" => {
                let table = root().join("docs/use/clients.md");
                out.push(format!("{word}={}", table.display()));
            }
            "--only" | "--resume" | "--part" | "--soaked" => {
                let missing = || format!("conform: {word} needs a value: {KNOWN}");
                out.push(format!("{word}={}", words.next().ok_or_else(missing)?));
            }
            other => {
                return Err(format!("conform: unknown option '{other}': {KNOWN}"));
            }
        }
    }
    Ok(out)
}

/// What is installed, by the names that `cases/plugin/tools.py` reads.
type Tools = BTreeMap<&'static str, PathBuf>;

fn java_tools(conform: &Path, full: bool) -> Result<Tools, String> {
    let (kafka, classes) = java(conform)?;
    let mut tools = Tools::from([("java", "java".into()), ("jars", kafka), ("classes", classes)]);
    let mut poms = vec![
        ("old_jars", "clients-3.9.xml"),
        ("newest_jars", "../../benches/peers/kafka/pom.xml"),
        ("rest_catalog_jars", "rest-catalog.xml"),
        ("jdbc_jars", "jdbc.xml"),
        ("debezium_jars", "../../examples/debezium/pom.xml"),
        ("mysql_jars", "debezium-mysql.xml"),
        ("registry_jars", "registry.xml"),
    ];

    if full {
        poms.extend([("glue_jars", "glue-serde.xml"), ("oldest_jars", "kafka-2.8.xml")]);
        poms.extend([("mongodb_jars", "debezium-mongodb.xml"), ("maxwell_jars", "maxwell.xml")]);
        poms.extend([("keycloak_archive", "keycloak.xml"), ("trino_jars", "trino.xml")]);
        match java_17() {
            Some(java) => {
                tools.insert("spark_java", java);
                poms.extend([("spark_jars", "spark.xml"), ("old_spark_jars", "spark-3.5.xml")]);
            }
            None => println!("conform: Spark needs Java 17 in /usr/lib/jvm"),
        }
    }

    for (name, pom) in poms {
        tools.insert(name, jars(&name.replace('_', "-"), &conform.join(pom))?);
    }
    Ok(tools)
}

/// Prepares every tool whose toolchain is not missing.
fn install(conform: &Path, full: bool) -> Result<Tools, String> {
    let mut tools = if lacks("java") { Tools::new() } else { java_tools(conform, full)? };
    if has("micromamba") {
        let more = if full { vec!["mongod", "old_mysqld"] } else { Vec::new() };
        for program in ["prometheus", "minio", "postgres", "mysqld", "helm"].into_iter().chain(more) {
            tools.insert(program, of_conda(conform, program)?);
        }
    }
    for (name, python, file) in [
        ("old_python", "python3.11", "requirements-librdkafka-2.0.2.txt"),
        ("dataframes_python", "python3", "requirements-dataframes.txt"),
        ("old_duckdb_python", "python3", "requirements-duckdb-1.5.txt"),
        ("dbt_python", "python3", "../../examples/dbt/requirements.txt"),
    ] {
        if !lacks(python) {
            tools.insert(name, environment(&name.replace('_', "-"), python, conform.join(file))?);
        }
    }
    if !lacks("go") {
        tools.insert("go", go(conform)?);
    }
    if !lacks("node") {
        tools.extend([("node", node(conform)?), ("browser_tools", browser_tools()?)]);
        tools.insert("issuer", of_npm("issuer", &conform.join("issuer"), &["issuer.mjs"])?);
        tools.insert("azurite", of_npm("azurite", &conform.join("azurite"), &[])?);
    }
    Ok(tools)
}

/// Installs the tools, and lists them beside the suite's `pytest`, which so finds them without options. Returns that program.
fn equip(full: bool) -> Result<PathBuf, String> {
    let conform = root().join("tests/conform");
    let python = python(&conform)?;
    let list = serde_json::to_string_pretty(&install(&conform, full)?).map_err(|e| e.to_string())?;

    let file = python.with_file_name("tools.json");
    std::fs::write(&file, list).map_err(|e| format!("{}: {e}", file.display()))?;
    Ok(python.with_file_name("pytest"))
}

/// Installs what the client suite needs and what is not there yet. `check` does it while cargo builds: it waits for registries.
pub fn prepare() -> Result<(), String> {
    if lacks("python3") {
        return Ok(());
    }
    equip(false).map(drop)
}

pub fn build() -> Result<(), String> {
    check(Command::new("cargo").args(["build", "--quiet", "--workspace", "--bins"]))
}

/// Builds the broker and `lipno-sql`.
pub fn build_all() -> Result<(), String> {
    build()?;
    sql::build(Command::new("cargo")).map(drop)
}

pub fn run(args: &[String]) -> Result<(), String> {
    let has_flag = |flag: &str| args.iter().any(|word| word == flag);
    passed_on(args)?;
    tools::announce()?;
    if has_flag("--install") {
        return equip(has_flag("--full")).map(|pytest| println!("{}", pytest.display()));
    }

    build_all()?;
    run_built(args, &[])
}

/// `xtask screenshot`: makes the README's picture of the console anew.
pub fn screenshot() -> Result<(), String> {
    build()?;
    check(module("cases.scripts.console_picture")?.arg(broker()).arg(root().join("docs/use/console.png")))
}

/// The brokers that a run's cases start.
struct Brokers<'a> {
    plain: &'a Path,
    /// It has `lipno-sql` beside it.
    with_sql: &'a Path,
    /// For the cases that give figures, which are skipped without it.
    optimised: Option<&'a Path>,
}

/// Runs the suite without building the broker. `env` are further variables for the cases.
pub fn run_built(args: &[String], env: &[(&str, &OsStr)]) -> Result<(), String> {
    let only = args.iter().skip_while(|word| *word != "--only").nth(1).map_or("", String::as_str);
    let has_flag = |flag: &str| args.iter().any(|word| word == flag);
    let has_figures =
        has_flag("--full") && !has_flag("--part") && (only.is_empty() || only.contains("figures"));
    let optimised = has_figures.then(sql::released_broker).transpose()?;
    let with_sql = sql::broker_beside(&broker())?;
    run_with(&Brokers { plain: &broker(), with_sql: &with_sql, optimised: optimised.as_deref() }, args, env)
}

/// Runs the cases whose names have the text `only` with this one broker, and builds nothing. `env` are further variables for
/// them.
pub fn measure(broker: &Path, only: &str, env: &[(&str, &Path)]) -> Result<(), String> {
    let brokers = Brokers { plain: broker, with_sql: broker, optimised: Some(broker) };
    let env = Vec::from_iter(env.iter().map(|(name, path)| (*name, path.as_os_str())));
    run_with(&brokers, &["--full", "--only", only].map(String::from), &env)
}

fn run_with(brokers: &Brokers, args: &[String], env: &[(&str, &OsStr)]) -> Result<(), String> {
    let passed_on = passed_on(args)?;
    if lacks("python3") {
        skips::note("real clients: no Python 3.14");
        return Ok(());
    }
    equip(passed_on.iter().any(|a| a == "--full"))?;

    let logs = logs();
    if logs.exists() {
        std::fs::remove_dir_all(&logs).map_err(|e| format!("{}: {e}", logs.display()))?;
    }

    let option = |name: &str, path: &Path| format!("--{name}={}", path.display());
    let mut pytest = module("pytest")?;
    pytest.arg(root().join("tests/conform/cases")).args(["--numprocesses", JOBS]).args(&passed_on);
    pytest.args([
        option("logs", &logs),
        option("broker", brokers.plain),
        option("sql-broker", brokers.with_sql),
    ]);
    pytest.args(brokers.optimised.map(|broker| option("released-broker", broker)));

    let result = check(pytest.envs(env.iter().copied()));
    // The file is missing only if the suite has failed at its start.
    std::fs::read_to_string(logs.join("skipped")).unwrap_or_default().lines().for_each(skips::note);
    result.map_err(|e| format!("{e}\nthe logs of this run are in {}", set_aside(&logs).display()))
}

/// Moves the logs of a failure where the next run does not delete them, because a race may not show again. Returns their folder.
fn set_aside(logs: &Path) -> PathBuf {
    let unused =
        (1..u32::MAX).map(|n| logs.with_file_name(format!("failed-{n}"))).find(|folder| !folder.exists());
    unused.filter(|folder| std::fs::rename(logs, folder).is_ok()).unwrap_or_else(|| logs.to_path_buf())
}

/// The folder of the last run's logs.
fn logs() -> PathBuf {
    cache().join("conform/logs")
}

/// The file in which the last run says how long each case took.
pub fn times() -> PathBuf {
    logs().join("times")
}

/// Runs a module of `tests/conform` in the client suite's environment.
pub fn module(name: &str) -> Result<Command, String> {
    let conform = root().join("tests/conform");
    let mut command = Command::new(python(&conform)?);
    command.args(["-m", name]).env("PYTHONPATH", conform);
    // Container images often set it, and then each of hundreds of cases compiles its modules again.
    command.env_remove("PYTHONDONTWRITEBYTECODE");
    Ok(command)
}

/// Where cargo puts the broker of the dev profile.
pub fn broker() -> PathBuf {
    process::target().join("debug/lipno")
}
