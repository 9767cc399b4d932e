//! Statements on dnodes, mnodes and the placement of vgroups.

use model::{Code, DnodeId, Error, Place, Result, VgroupId};

use super::no_effect::NoEffect;
use super::{NEAR_BYTES_MAX, NameKind, Parser, clip};
use crate::ast::{ClusterStatement, DnodeName, DropMode, Statement};
use crate::lexer::TokenKind;

const DEFAULT_PORT: u16 = 6030;
const HOST_BYTES_MAX: usize = 255;
const REPLICAS_MAX: usize = 3;

impl Parser<'_> {
    /// A cluster statement, or `None` if the statement is of another kind.
    pub(super) fn cluster_statement(&mut self) -> Result<Option<ClusterStatement>> {
        Ok(Some(if self.take_words(&["CREATE", "DNODE"]) {
            ClusterStatement::CreateDnode(self.endpoint()?)
        } else if self.take_words(&["DROP", "DNODE"]) {
            self.drop_dnode()?
        } else if self.take_words(&["CREATE", "MNODE"]) {
            ClusterStatement::CreateMnode(self.on_dnode()?)
        } else if self.take_words(&["DROP", "MNODE"]) {
            ClusterStatement::DropMnode(self.on_dnode()?)
        } else if self.take_words(&["REDISTRIBUTE", "VGROUP"]) {
            self.redistribute()?
        } else if self.take_words(&["BALANCE", "VGROUP", "LEADER"]) {
            self.balance_leaders()?
        } else if self.take_words(&["BALANCE", "VGROUP"]) {
            ClusterStatement::BalanceVgroups
        } else if self.take_words(&["SPLIT", "VGROUP"]) {
            let vgroup = VgroupId(self.id()?);
            // In TDengine, FORCE accepts the loss of consumers' backlog.
            if self.take_word("FORCE") {
                self.ignore("FORCE", NoEffect::ForcedSplit);
            }
            ClusterStatement::SplitVgroup(vgroup)
        } else if self.take_words(&["DROP", "VGROUP"]) {
            let vgroup = VgroupId(self.id()?);
            self.expect_word("UNSAFE")
                .map_err(|error| error.hint("add UNSAFE to give up the vgroup's tables and rows"))?;
            ClusterStatement::DropVgroup(vgroup)
        } else if self.take_words(&["KILL", "TRANSACTION"]) {
            ClusterStatement::KillTransaction(self.integer()?)
        } else if self.take_word("FINALIZE") {
            self.expect_word("UPGRADE")?;
            ClusterStatement::FinalizeUpgrade
        } else {
            return Ok(None);
        }))
    }

    /// `CONFIRM CLOCK [ON DNODE id]`
    pub(super) fn confirm_clock(&mut self) -> Result<Statement> {
        self.bump();
        self.expect_word("CLOCK")?;
        let dnode = if self.at_word("ON") { Some(self.on_dnode()?) } else { None };
        Ok(Statement::ConfirmClock(dnode))
    }

    /// `DROP DAMAGED FILE 'name' ON VGROUP id [DRY RUN]`
    pub(super) fn drop_damaged_file(&mut self) -> Result<Statement> {
        for word in ["DROP", "DAMAGED", "FILE"] {
            self.expect_word(word)?;
        }
        let file = self.string()?;
        self.expect_word("ON")?;
        self.expect_word("VGROUP")?;
        let vgroup = VgroupId(self.id()?);
        Ok(Statement::DropDamagedFile { file, vgroup, is_dry_run: self.take_words(&["DRY", "RUN"]) })
    }

    /// `SCRUB [WITH OBJECTS] [ON DNODE id]`, with the clauses in either order.
    pub(super) fn scrub(&mut self) -> Result<Statement> {
        self.bump();
        let is_first = self.take_words(&["WITH", "OBJECTS"]);
        let dnode = if self.at_word("ON") { Some(self.on_dnode()?) } else { None };
        Ok(Statement::Scrub { dnode, reads_objects: is_first || self.take_words(&["WITH", "OBJECTS"]) })
    }

    fn drop_dnode(&mut self) -> Result<ClusterStatement> {
        if self.at(TokenKind::Minus) {
            return Err(self.unexpected().hint("name the dnode by its id in SHOW DNODES, or as 'host:port'"));
        }
        let dnode = if self.at(TokenKind::Integer) {
            DnodeName::Id(DnodeId(self.id()?))
        } else {
            DnodeName::Endpoint(self.endpoint()?)
        };
        let modes = [("FORCE", DropMode::Force), ("UNSAFE", DropMode::Unsafe)];
        let mode = modes.into_iter().find(|(word, _)| self.take_word(word));
        Ok(ClusterStatement::DropDnode(dnode, mode.map_or(DropMode::Drain, |(_, mode)| mode)))
    }

    fn on_dnode(&mut self) -> Result<DnodeId> {
        self.expect_word("ON")?;
        self.dnode()
    }

    fn dnode(&mut self) -> Result<DnodeId> {
        self.expect_word("DNODE")?;
        self.id().map(DnodeId)
    }

    fn redistribute(&mut self) -> Result<ClusterStatement> {
        let vgroup = VgroupId(self.id()?);
        let mut dnodes = vec![self.dnode()?];
        while self.at_word("DNODE") {
            if dnodes.len() == REPLICAS_MAX {
                return Err(Error::of(Code::RedistributeDnodes).at(Place::of(self.sql, self.peek().start)));
            }
            dnodes.push(self.dnode()?);
        }
        Ok(ClusterStatement::Redistribute(vgroup, dnodes))
    }

    fn balance_leaders(&mut self) -> Result<ClusterStatement> {
        let (mut vgroup, mut database) = (None, None);
        if self.take_word("ON") {
            vgroup = Some(VgroupId(self.id()?));
        } else if self.take_word("DATABASE") {
            database = Some(self.name(NameKind::Database)?);
        }
        Ok(ClusterStatement::BalanceLeaders { vgroup, database })
    }

    fn id(&mut self) -> Result<u32> {
        let token = self.peek();
        u32::try_from(self.integer()?)
            .map_err(|_| self.unexpected_at(token).hint(format!("an id is at most {}", u32::MAX)))
    }

    /// `'host[:port]'` or `host [PORT n]`, as `host:port`.
    fn endpoint(&mut self) -> Result<String> {
        let place = Place::of(self.sql, self.peek().start);
        let mut text = if self.at(TokenKind::Text) { self.string()? } else { self.unquoted_host()? };
        if self.take_word("PORT") {
            text = format!("{text}:{}", self.integer()?);
        }
        with_port(&text).ok_or_else(|| {
            Error::with(Code::InvalidParameters, format!("endpoint={}", clip(&text, NEAR_BYTES_MAX)))
                .at(place)
                .hint("write 'host:port' with a port from 1 to 65535, and an IPv6 address in brackets")
        })
    }

    /// The lexer splits a host name or an IPv4 address into adjacent tokens.
    fn unquoted_host(&mut self) -> Result<String> {
        let is_part = |kind| !matches!(kind, TokenKind::End | TokenKind::Semicolon);
        let first = self.peek();
        if !is_part(first.kind) {
            return Err(self.unexpected());
        }
        while self.bump().end == self.peek().start && is_part(self.peek().kind) {}
        Ok(self.source_from(first.start).trim_matches('`').to_owned())
    }
}

/// Adds the default port if there is none. `None` if `text` is not a valid endpoint.
fn with_port(text: &str) -> Option<String> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => (host, port.parse().ok().filter(|&port| port > 0)?),
        _ => (text, DEFAULT_PORT),
    };
    let is_valid = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => {
            (1..=HOST_BYTES_MAX).contains(&host.len())
                && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        }
    };
    is_valid.then(|| format!("{host}:{port}"))
}
