//! `ins_tokens`.

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    pub(super) fn ins_tokens(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("user", Kind::Text),
            ("provider", Kind::Text),
            ("enable", Kind::Tiny),
            ("create_time", Kind::Time),
            ("expire_time", Kind::Time),
            ("extra_info", Kind::Text),
        ]);
        let metadata = self.cache.metadata();
        let privileges = metadata.privileges(&session.user);
        for token in metadata.tokens().filter(|token| privileges.sees_token(token)) {
            table.push([
                token.name.as_str().into(),
                token.user.as_str().into(),
                token.provider.as_str().into(),
                u8::from(token.enable).into(),
                Cell::Time(token.create_time_ns),
                token.expire_time_ns.map(Cell::Time).into(),
                token.extra_info.as_str().into(),
            ]);
        }
        table
    }
}
