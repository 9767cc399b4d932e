//! Executes a repair. A crash between any two steps leaves the log either damaged as before or repaired. Planning and
//! executing again gives the same result.

use std::path::{Path, PathBuf};

use super::{Cut, GivenUp, Repair, RetainedUpdate, ends};
use crate::content::Content;
use crate::disk::{Access, Disk, copy_prefix, temp_path};
use crate::error::{Result, WalError};
use crate::format::index;
use crate::format::segment::parse_file_name;
use crate::retained;

impl Repair {
    /// Executes the repair. Durable when it returns. The log then opens with the versions from [`first`](Self::first)
    /// up to [`next`](Self::next).
    ///
    /// # Errors
    /// I/O errors. The log is then no more damaged than before, and another repair can continue.
    pub fn carry_out(&self, disk: &dyn Disk) -> Result<()> {
        match self.retained {
            RetainedUpdate::Keep | RetainedUpdate::Remove => {}
            RetainedUpdate::Store(first) => retained::store(disk, &self.dir, first)?,
        }
        // Truncate first: once the later segments are gone, nothing records this segment's logical end.
        if let Some(cut) = &self.cut {
            self.cut_file(disk, cut)?;
        }
        for part in self.given_up.iter().filter(|part| self.is_removed_whole(part)) {
            self.move_aside(disk, part)?;
        }
        if self.retained == RetainedUpdate::Remove {
            let path = retained::path(&self.dir);
            disk.remove(&path).map_err(WalError::io("remove", &path))?;
        }
        self.sync_dir(disk)?;
        // Last, so that a half-repaired log is still refused.
        if let Some(marker) = &self.marker {
            marker.store(disk, &self.dir)?;
        }
        for part in &self.given_up {
            let (first, last) = ends(part.from, part.to);
            tracing::warn!(
                file = %part.file.display(), first, last, bytes = part.bytes, why = %part.why,
                "repair discarded log records"
            );
        }
        Ok(())
    }

    /// Whether the whole file is removed from the log.
    fn is_removed_whole(&self, part: &GivenUp) -> bool {
        part.aside.is_some() && self.cut.as_ref().is_none_or(|cut| cut.file != part.file)
    }

    fn move_aside(&self, disk: &dyn Disk, part: &GivenUp) -> Result<()> {
        let Some(aside) = &part.aside else { return Ok(()) };
        disk.rename(&part.file, aside).map_err(WalError::io("move file aside", &part.file))?;
        if let Some(index) = index_of(&part.file)
            && let Err(error) = disk.remove(&index)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::debug!(file = %index.display(), %error, "cannot remove the index, will retry at the next start");
        }
        Ok(())
    }

    /// Saves a copy of the whole file, then replaces the file with its intact prefix, which is plain. It copies instead
    /// of renaming, so that the retained records are never missing from the log.
    fn cut_file(&self, disk: &dyn Disk, cut: &Cut) -> Result<()> {
        let source = disk.open(&cut.file, Access::Read).map_err(WalError::io("open segment", &cut.file))?;
        let len = source.len().map_err(WalError::io("read segment", &cut.file))?;
        let copied = copy_prefix(disk, &*source, len, &temp_path(&cut.aside));
        copied.map_err(WalError::io("copy segment", &cut.aside))?;
        self.install(disk, &cut.aside)?;
        let (content, _) = Content::open(disk, &cut.file, cut.first)?;
        let copied = content.copy_prefix(disk, cut.end, &temp_path(&cut.file));
        copied.map_err(|error| error.at("copy segment", &cut.file, 0, cut.first))?;
        self.install(disk, &cut.file)
    }

    /// Durably renames the temporary file of `path`.
    fn install(&self, disk: &dyn Disk, path: &Path) -> Result<()> {
        disk.rename(&temp_path(path), path).map_err(WalError::io("copy segment", path))?;
        self.sync_dir(disk)
    }

    fn sync_dir(&self, disk: &dyn Disk) -> Result<()> {
        disk.sync_dir(&self.dir).map_err(WalError::io("sync directory", &self.dir))
    }
}

fn index_of(segment: &Path) -> Option<PathBuf> {
    let first = segment.file_name().and_then(|name| name.to_str()).and_then(parse_file_name)?;
    Some(segment.with_file_name(index::file_name(first)))
}
