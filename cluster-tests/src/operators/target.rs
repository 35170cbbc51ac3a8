//! The bucket that the clusters share, its faults, and the file of backup keys.

use anyhow::Result;
use ebla_bucket::{BUCKET, Bucket};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use tempfile::{NamedTempFile, TempDir};

const PREFIX: &str = "ebla";

/// A fault that lasts for one step, and destroys nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Trouble {
    None,
    Slow,
    Throttling,
    /// A proxy without a route answers some reads with its own 404.
    ProxyNotFound,
    /// The bucket itself denies some objects that it has.
    NoSuchKey,
}

impl Trouble {
    pub const ALL: [Self; 4] = [Self::Slow, Self::Throttling, Self::ProxyNotFound, Self::NoSuchKey];
}

pub(super) struct Target {
    bucket: Bucket,
    place: TempDir,
    /// The first one encrypts.
    keys: Vec<String>,
    /// Whether it has ever lost or damaged an object.
    pub is_damaged: bool,
}

impl Target {
    pub fn start(chance: &mut StdRng) -> Result<Self> {
        let place = TempDir::new()?;
        let bucket = Bucket::start(&place.path().join("bucket"))?;
        let mut target = Self { bucket, place, keys: Vec::new(), is_damaged: false };
        target.change_key(chance)?;
        Ok(target)
    }

    pub fn url(&self) -> String {
        self.bucket.url(PREFIX) + "&timeout=5s"
    }

    fn key_file(&self) -> PathBuf {
        self.place.path().join("backup.key")
    }

    /// What each process and command needs.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let key_file = ("EBLA_BACKUP_KEY_FILE", self.key_file().display().to_string());
        self.bucket.environment().into_iter().chain([key_file]).collect()
    }

    /// Puts a new key on the first line of the key file, and keeps the others.
    pub fn change_key(&mut self, chance: &mut StdRng) -> Result<()> {
        self.keys.insert(0, format!("{:032x}{:032x}\n", chance.random::<u128>(), chance.random::<u128>()));
        let mut file = NamedTempFile::new_in(self.place.path())?;
        file.write_all(self.keys.concat().as_bytes())?;
        file.persist(self.key_file())?;
        Ok(())
    }

    /// Replaces the present trouble.
    pub fn disturb(&self, trouble: Trouble, chance: &mut StdRng) {
        self.bucket.slow_down(if trouble == Trouble::Slow { 50_000 } else { 0 });
        self.bucket.fail_every(if trouble == Trouble::Throttling { 5 } else { 0 });
        let lie = match trouble {
            Trouble::None | Trouble::Slow | Trouble::Throttling => None,
            Trouble::ProxyNotFound => Some("404 page not found"),
            Trouble::NoSuchKey => Some("<Error><Code>NoSuchKey</Code></Error>"),
        };
        let mut chance = StdRng::from_rng(chance);
        self.bucket.intercept(move |method, uri| {
            let is_document = method == "GET" && uri.contains(".json") && !uri.contains("list-type");
            lie.filter(|_| is_document && chance.random_ratio(1, 3)).map(|body| (404, body.to_owned()))
        });
    }

    /// Deletes an object, or changes one of its bytes.
    pub fn damage(&mut self, chance: &mut StdRng) -> Result<()> {
        let root = self.place.path().join("bucket").join(BUCKET).join(PREFIX);
        let (mut objects, is_lost) = (Vec::new(), chance.random());
        add_files(&root, &mut objects)?;
        objects.sort();
        let Some(object) = objects.choose(&mut StdRng::from_rng(chance)) else { return Ok(()) };
        self.is_damaged = true;
        println!(
            "    {} {}",
            if is_lost { "loses" } else { "damages" },
            object.strip_prefix(&root)?.display()
        );
        let mut bytes = fs::read(object)?;
        let middle = bytes.len() / 2;
        match bytes.get_mut(middle) {
            Some(byte) if !is_lost => *byte ^= 0x40,
            Some(_) | None => return Ok(fs::remove_file(object)?),
        }
        Ok(fs::write(object, bytes)?)
    }
}

fn add_files(directory: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            add_files(&path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}
