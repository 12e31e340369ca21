//! The description of a setting that Borealis owns.

/// A setting that users cannot change, and why.
pub struct OwnedSetting {
    /// Its name.
    pub name: &'static str,
    /// Why Borealis owns it, as the end of the sentence "… is set by Borealis: …".
    pub reason: &'static str,
}

pub(crate) const fn owned(name: &'static str, reason: &'static str) -> OwnedSetting {
    OwnedSetting { name, reason }
}
