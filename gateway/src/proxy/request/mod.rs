//! What a request asks for.

pub(super) mod media;
pub(super) mod owner;
pub(super) mod parsed;
pub(super) mod prices;
