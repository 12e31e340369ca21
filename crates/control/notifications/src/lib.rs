//! Delivers events and alarms to URLs.
