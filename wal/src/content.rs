//! An open segment file of either kind, read by the offsets of the plain segment.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::Version;
use crate::disk::{Access, Disk, DiskFile, ReadBuffer, ReadRange, copy_prefix, write_all_at};
use crate::error::{Damage, Fault, ReadError, Result, WalError};
use crate::format::compressed::{self, CompressedHeader, Piece};
use crate::format::index::IndexFile;
use crate::format::segment::{HEADER_BYTES, SegmentHeader};
use crate::format::{BadHeader, crc};

/// The bytes of a segment. A handle keeps reading the file that it opened, also after compression has replaced it.
#[derive(Clone)]
pub(crate) enum Content {
    Plain(Arc<dyn DiskFile>),
    Compressed(Arc<CompressedFile>),
}

/// A [`Content`] that does not keep its file open.
pub(crate) enum WeakContent {
    Plain(Weak<dyn DiskFile>),
    Compressed(Weak<CompressedFile>),
}

pub(crate) struct CompressedFile {
    file: Arc<dyn DiskFile>,
    header: CompressedHeader,
    /// The size of the file when it was opened. That of a damaged file may differ from what its header says.
    bytes: u64,
    /// Loaded by the first read.
    table: OnceLock<Vec<Piece>>,
    /// The piece that was last read on its own, and its plain offset. A large body, or a schema, often needs it next.
    recent: Mutex<Option<(u64, Bytes)>>,
}

impl Content {
    /// Opens the segment that starts at `first`, and checks its header. Reads nothing else.
    pub(crate) fn open(disk: &dyn Disk, path: &Path, first: Version) -> Result<(Self, SegmentHeader)> {
        let file = disk.open(path, Access::Read).map_err(WalError::io("open segment", path))?;
        let damage = |what| Damage { file: path.to_path_buf(), offset: 0, version: first, what };
        let decoded = match Self::read_header(file) {
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => Err(BadHeader::Damaged),
            read => read.map_err(WalError::io("read segment header", path))?,
        };
        match decoded {
            Ok((content, header)) if header.first == first => Ok((content, header)),
            Ok(_) => Err(damage(Fault::SegmentName).into()),
            Err(BadHeader::Damaged) => Err(damage(Fault::SegmentHeader).into()),
            Err(BadHeader::Newer(found)) => {
                Err(WalError::NewerFormat { file: path.to_path_buf(), found, known: compressed::FORMAT })
            }
        }
    }

    fn read_header(file: Arc<dyn DiskFile>) -> io::Result<Result<(Self, SegmentHeader), BadHeader>> {
        let mut bytes = [0; HEADER_BYTES];
        file.read_at(&mut bytes, 0)?;
        let decoded = if CompressedHeader::is_start(&bytes) {
            Self::read_compressed_header(&*file, 0)?
        } else {
            match SegmentHeader::decode(&bytes) {
                Err(BadHeader::Damaged) => None,
                plain => return Ok(plain.map(|header| (Self::Plain(file), header))),
            }
        };
        let decoded = if decoded.is_some() { decoded } else { Self::read_header_copy(&*file)? };
        let Some(header) = decoded else { return Ok(Err(BadHeader::Damaged)) };
        let bytes = file.len()?;
        let file = CompressedFile { file, header, bytes, table: OnceLock::new(), recent: Mutex::new(None) };
        Ok(Ok((Self::Compressed(Arc::new(file)), header.segment)))
    }

    fn read_compressed_header(file: &dyn DiskFile, offset: u64) -> io::Result<Option<CompressedHeader>> {
        let mut bytes = [0; compressed::HEADER_BYTES];
        file.read_at(&mut bytes, offset)?;
        Ok(CompressedHeader::decode(&bytes).ok())
    }

    /// The header at the end of the file, if it is a compressed segment.
    fn read_header_copy(file: &dyn DiskFile) -> io::Result<Option<CompressedHeader>> {
        let len = file.len()?;
        let Some(offset) = len.checked_sub(compressed::HEADER_BYTES as u64) else { return Ok(None) };
        Ok(Self::read_compressed_header(file, offset)?.filter(|header| header.file_bytes() == len))
    }

    pub(crate) fn compressed(&self) -> Option<&CompressedHeader> {
        match self {
            Self::Plain(_) => None,
            Self::Compressed(file) => Some(&file.header),
        }
    }

    /// The size of the file, if it is compressed. Does no I/O.
    pub(crate) fn compressed_bytes(&self) -> Option<u64> {
        match self {
            Self::Plain(_) => None,
            Self::Compressed(file) => Some(file.bytes),
        }
    }

    /// The length of the plain bytes.
    pub(crate) fn len(&self) -> io::Result<u64> {
        self.compressed().map_or_else(|| self.file_bytes(), |header| Ok(header.end))
    }

    /// The size of the file.
    pub(crate) fn file_bytes(&self) -> io::Result<u64> {
        match self {
            Self::Plain(file) => file.len(),
            Self::Compressed(compressed) => compressed.file.len(),
        }
    }

    /// At least `needed` bytes from the start of `range`. A plain file returns the whole range. A compressed one reads to
    /// the end of a piece and no further, so that damage in the next piece does not affect these bytes.
    pub(crate) fn read(
        &self,
        range: ReadRange,
        needed: usize,
        buffer: &mut ReadBuffer,
    ) -> Result<Bytes, ReadError> {
        match self {
            Self::Plain(file) => Ok(file.read(range, buffer)?),
            Self::Compressed(file) => file.read(range.offset, needed, buffer),
        }
    }

    /// The index that a compressed segment contains, unless it is damaged.
    pub(crate) fn index(&self) -> io::Result<Option<IndexFile>> {
        let Self::Compressed(file) = self else { return Ok(None) };
        Ok(file.read_stored(file.header.index())?.as_deref().and_then(IndexFile::decode))
    }

    /// Whether the parts that reads can do without are intact: the index, and both copies of the header and the table.
    pub(crate) fn is_redundancy_intact(&self) -> io::Result<bool> {
        let Self::Compressed(file) = self else { return Ok(true) };
        let header = &file.header;
        let front = file.read_stored(0..compressed::HEADER_BYTES as u64)?;
        let back = file.read_stored(header.table().end..header.file_bytes())?;
        let table = file.read_stored(header.table())?.and_then(|bytes| header.decode_table(&bytes));
        let Some(table) = table.filter(|_| front == back) else { return Ok(false) };
        for piece in table {
            let entry = piece.offset.saturating_sub(compressed::ENTRY_BYTES as u64)..piece.offset;
            if file.read_stored(entry)?.is_none_or(|entry| entry != piece.encode()) {
                return Ok(false);
            }
        }
        Ok(header.index().is_empty() || self.index()?.is_some())
    }

    /// Writes the first `end` bytes to a new, plain segment file, and syncs it. `end` is the end of a block or the header.
    pub(crate) fn copy_prefix(&self, disk: &dyn Disk, end: u64, to: &Path) -> Result<(), ReadError> {
        let from = match self {
            Self::Plain(file) => return Ok(copy_prefix(disk, &**file, end, to)?),
            Self::Compressed(file) => file,
        };
        let to = disk.create(to)?;
        write_all_at(&*to, &mut [IoSlice::new(&from.header.segment.encode())], 0)?;
        let (mut offset, mut buffer) = (HEADER_BYTES as u64, ReadBuffer::default());
        while offset < end {
            let mut piece = from.read(offset, 1, &mut buffer)?;
            piece.truncate(usize::try_from(end - offset).unwrap_or(usize::MAX));
            write_all_at(&*to, &mut [IoSlice::new(&piece)], offset)?;
            offset += piece.len() as u64;
        }
        Ok(to.sync()?)
    }

    pub(crate) fn downgrade(&self) -> WeakContent {
        match self {
            Self::Plain(file) => WeakContent::Plain(Arc::downgrade(file)),
            Self::Compressed(file) => WeakContent::Compressed(Arc::downgrade(file)),
        }
    }
}

impl WeakContent {
    pub(crate) fn upgrade(&self) -> Option<Content> {
        match self {
            Self::Plain(file) => file.upgrade().map(Content::Plain),
            Self::Compressed(file) => file.upgrade().map(Content::Compressed),
        }
    }
}

impl CompressedFile {
    /// The plain bytes from `offset` to the end of the piece that holds the last of the `needed` ones.
    fn read(&self, offset: u64, needed: usize, buffer: &mut ReadBuffer) -> Result<Bytes, ReadError> {
        let (table, end) = (self.table()?, offset.saturating_add(needed as u64));
        let from = table.partition_point(|piece| piece.plain_end() <= offset);
        let to = table.partition_point(|piece| piece.plain_end() < end);
        let pieces = table.get(from..=to).unwrap_or_default();
        let start = pieces.first().map(|piece| piece.plain_offset);
        let skipped = start.and_then(|start| usize::try_from(offset.checked_sub(start)?).ok());
        let (Some(start), Some(skipped)) = (start, skipped) else {
            return Err(ReadError::Invalid(Fault::Truncated));
        };
        // Dropping another piece lets its buffer be reused.
        let recent = self.recent.lock().take().filter(|(at, _)| *at == start).map(|(_, bytes)| bytes);
        let plain = match recent {
            Some(recent) if pieces.len() == 1 => recent,
            recent => self.decode(pieces, recent, buffer)?,
        };
        if pieces.len() == 1 {
            *self.recent.lock() = Some((start, plain.clone()));
        }
        Ok(plain.slice(skipped..))
    }

    /// Decodes consecutive pieces into one buffer. `first` is the first one, if it is already decoded.
    fn decode(
        &self,
        pieces: &[Piece],
        mut first: Option<Bytes>,
        buffer: &mut ReadBuffer,
    ) -> Result<Bytes, ReadError> {
        buffer.filled(pieces.iter().map(|piece| piece.plain_bytes as usize).sum(), |mut rest| {
            for piece in pieces {
                let plain;
                (plain, rest) = rest.split_at_mut(piece.plain_bytes as usize);
                if let Some(decoded) = first.take() {
                    plain.copy_from_slice(&decoded);
                    continue;
                }
                let stored = self.read_stored(piece.stored())?.filter(|stored| crc(0, stored) == piece.crc);
                let decoded = stored.and_then(|stored| piece.encoding.decode(&stored, plain));
                decoded.ok_or(ReadError::Invalid(Fault::Piece { file_offset: piece.offset }))?;
            }
            Ok(())
        })
    }

    fn table(&self) -> io::Result<&[Piece]> {
        if let Some(table) = self.table.get() {
            return Ok(table);
        }
        let stored = self.read_stored(self.header.table())?;
        let table = match stored.and_then(|bytes| self.header.decode_table(&bytes)) {
            Some(table) => table,
            None => self.rebuild_table()?,
        };
        Ok(self.table.get_or_init(|| table))
    }

    /// Collects the entries that precede the pieces, up to the first one that is missing or malformed.
    fn rebuild_table(&self) -> io::Result<Vec<Piece>> {
        let mut pieces = Vec::new();
        loop {
            let (_, offset) = compressed::ends(&pieces);
            let entry = self.read_stored(offset..offset.saturating_add(compressed::ENTRY_BYTES as u64))?;
            match entry.and_then(|entry| self.header.decode_entry(&pieces, entry.first_chunk()?)) {
                Some(piece) => pieces.push(piece),
                None => return Ok(pieces),
            }
        }
    }

    /// A range of the file, or `None` if the file ends before it does.
    fn read_stored(&self, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        if range.end > self.file.len()? {
            return Ok(None);
        }
        let mut bytes = vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
        self.file.read_at(&mut bytes, range.start).map(|()| Some(bytes))
    }
}
