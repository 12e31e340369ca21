//! Operations on instances, endpoints, clients and daemons.

mod clients;
mod daemons;
mod endpoints;
mod master_user;
mod readers;
mod rotation;
mod settings;

use crate::hosts::ConnectionString;
pub use clients::{Client, ListClients, TerminateClients, Termination};
pub use daemons::{
    FailZone, KillDaemon, Killed, Named, PauseDaemon, RestartDaemons, Restarted, RestoreZone, StartDaemon, Started,
    State, StopDaemon, ZoneChanged,
};
pub use endpoints::{
    AddEndpoint, ChangeEndpoint, Endpoint, EndpointKind, ListEndpoints, NameInstance, ProxyEndpoint, RemoveEndpoint,
    SetProxyEndpoints,
};
pub use master_user::{MasterPrivileges, SetMasterUser};
pub use readers::{
    AddReader, FailOver, FailedOver, ListReaders, Reader, ReaderAdded, RemoveReader, Removed, SetPromotionTier,
    TIER_MAX, WRITERS_MAX,
};
pub use rotation::{
    GRACE_SECONDS_MAX, GetPasswordSchedule, PREVIOUS_PASSWORDS_MAX, PasswordRotated, PasswordSchedule,
    ROTATION_INTERVAL_SECONDS_MAX, RotateMasterPassword, RotatePassword, RotationStep, SetPasswordSchedule,
};
pub use settings::{
    CheckSettings, NewPassword, PASSWORD_BYTES_MAX, ReloadSettings, Reloaded, ResetPassword, RestoreSettings,
    RestoredFile, SettingChange, SettingsReport, SettingsRestored, check_password,
};

operations! {
    /// An operation on instances, endpoints, clients and daemons.
    InstanceRequest {
        Query ListReaders -> Vec<Reader>;
        Change AddReader -> ReaderAdded;
        Change SetPromotionTier -> Named;
        Change RemoveReader -> Removed;
        Change FailOver -> FailedOver;
        Query ListEndpoints -> Vec<Endpoint>;
        Change AddEndpoint -> Endpoint;
        Change ChangeEndpoint -> Endpoint;
        Change RemoveEndpoint -> Removed;
        Change NameInstance -> Named;
        Change SetProxyEndpoints -> Named;
        Query ListClients -> Vec<Client>;
        Change TerminateClients -> Termination;
        Query CheckSettings -> SettingsReport;
        Change RestoreSettings -> SettingsRestored;
        Change ReloadSettings -> Reloaded;
        Change ResetPassword -> ConnectionString;
        Change SetMasterUser -> Named;
        Change RotatePassword -> PasswordRotated;
        Change RotateMasterPassword -> Named;
        Query GetPasswordSchedule -> PasswordSchedule;
        Change SetPasswordSchedule -> PasswordSchedule;
        Change RestartDaemons -> Restarted;
        Change KillDaemon -> Killed;
        Change StopDaemon -> Named;
        Change StartDaemon -> Started;
        Change PauseDaemon -> Named;
        Change FailZone -> ZoneChanged;
        Change RestoreZone -> ZoneChanged;
    }
}
