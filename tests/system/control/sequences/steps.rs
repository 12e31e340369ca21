//! The commands from which sequences are drawn.

use std::collections::BTreeSet;
use std::process::Command;

use super::model::Effect;

/// The operations, their commands, and the effect if the last command succeeds. `@` stands for `--cluster {cluster}`.
pub(super) type Step = (&'static str, &'static str, Effect);

#[rustfmt::skip]
pub(super) const STEPS: &[Step] = &[
    ("AddAccessKey", "key add item", Effect::None),
    ("RemoveAccessKey", "key remove item", Effect::None),
    ("IssueCredentials", "api environment", Effect::None),
    ("CreateSignInLink", "console", Effect::None),
    ("ArchiveAuditLog", "audit archive", Effect::None),
    ("SetSqlAudit", "audit sql ddl @", Effect::None),
    ("ConfigureBackup", "backup off @; backup to file://{folder} @", Effect::None),
    ("BackUpToDefaultStore", "backup on @", Effect::None),
    ("BackUpNow", "backup now @", Effect::None),
    ("VerifyBackup", "backup verify @", Effect::None),
    ("DisableBackup", "backup off @; backup on @", Effect::None),
    ("SetDefaultStore", "backup store set file://{folder}", Effect::None),
    ("RememberStore ForgetStore", "backup store remember @; backup store forget file://{folder}", Effect::None),
    ("CreateSnapshot", "snapshot create s{n} @", Effect::Snapshot),
    ("RemoveSnapshot", "snapshot remove {snapshot} @", Effect::None),
    ("CopySnapshot PruneRepository", "snapshot copy {snapshot} --to file://{folder} @; backup prune file://{folder} --snapshot {snapshot}", Effect::None),
    ("ShareSnapshot", "snapshot share {snapshot} @", Effect::None),
    ("ExportSnapshot", "snapshot export {snapshot} --to file://{folder} @", Effect::None),
    ("ExportWal", "wal export --into {folder} @", Effect::None),
    ("ImportDump", "import {dump} @", Effect::Insert),
    ("CreateCluster", "cluster create {name} --engine postgresql", Effect::Create(false)),
    ("CreateCluster", "cluster create {name} --engine mariadb", Effect::Create(true)),
    ("CloneCluster", "clone {name} --from {cluster}", Effect::Clone),
    ("CloneCluster", "clone {name} --from {cluster} --at {time}", Effect::RestoreTime),
    ("RestoreCluster", "restore {name} --at {time} @", Effect::RestoreTime),
    ("RestoreCluster", "restore {name} --snapshot {snapshot} @", Effect::RestoreSnapshot),
    ("RestoreCluster", "restore {name} --with-configuration @", Effect::RestoreAll),
    ("ExportDataDirectory", "export --to {folder}/data @", Effect::None),
    ("StopCluster", "cluster stop {cluster}", Effect::Stop(true)),
    ("StartCluster", "cluster start {cluster}", Effect::Stop(false)),
    ("SetDeletionProtection", "cluster protect {cluster}", Effect::Protect(true)),
    ("SetDeletionProtection", "cluster unprotect {cluster}", Effect::Protect(false)),
    ("RemoveCluster", "cluster remove {name}", Effect::Remove),
    ("Backtrack", "backtrack --to {time} @", Effect::Backtrack),
    ("UpgradeEngine RollBackEngineUpgrade", "upgrade --engine-version 18 @; upgrade --rollback @", Effect::None),
    ("DiscardPreviousVolumes", "upgrade --discard-previous @", Effect::None),
    ("ChangeTags", "tag step={n} @", Effect::Tag),
    ("ExportMasterKey", "encryption export-key {folder}/exported", Effect::None),
    ("GenerateMasterKey EnableEncryption", "encryption generate-key {folder}/key; encryption on --key file:{folder}/key --no-wait @", Effect::None),
    ("RotateKey", "encryption rotate --no-wait @", Effect::None),
    ("RelocateMasterKey", "encryption relocate --key file:{key} @", Effect::None),
    ("SetDefaultMasterKey", "encryption default-key --key file:{key}", Effect::None),
    ("Upgrade", "upgrade", Effect::None),
    ("SetConfig", "config set failure-timeout 10s", Effect::None),
    ("SetConfig", "config set max-client-connections {n} @", Effect::Configure),
    ("ResetConfig", "config reset failure-timeout", Effect::None),
    ("AddReader", "reader add @", Effect::None),
    ("SetPromotionTier", "reader tier {reader} 3 @", Effect::None),
    ("RemoveReader", "reader remove {reader} @", Effect::None),
    ("FailOver", "failover @", Effect::None),
    ("AddEndpoint", "endpoint add item {reader} @", Effect::None),
    ("ChangeEndpoint", "endpoint change item {reader} --readers-only @", Effect::None),
    ("RemoveEndpoint", "endpoint remove item @", Effect::None),
    ("TerminateClients", "clients terminate --role nobody @", Effect::None),
    ("RestoreSettings", "settings restore @", Effect::RestoreSettings),
    ("ReloadSettings", "reload @", Effect::None),
    ("ResetPassword", "password reset @", Effect::None),
    ("SetMasterUser", "password set-master app @", Effect::None),
    ("RotatePassword", "password rotate @", Effect::None),
    ("SetPasswordSchedule", "password schedule --every 7d @", Effect::None),
    ("RestartDaemons", "restart @", Effect::None),
    ("RestartDaemons", "restart {daemon}", Effect::None),
    ("KillDaemon", "kill writer @", Effect::None),
    ("StopDaemon StartDaemon", "stop {daemon}; start {daemon}", Effect::None),
    ("PauseDaemon", "pause {node}; start {node}", Effect::None),
    ("FailZone RestoreZone", "az fail b; az restore b", Effect::None),
    ("AddModel", "model add item --protocol sagemaker --url {url} @", Effect::None),
    ("PullModel", "model pull embeddings --from {folder} @", Effect::None),
    ("RemoveModel", "model remove item @", Effect::None),
    ("AddFunction", "function add item --url {url} @", Effect::None),
    ("RemoveFunction", "function remove item @", Effect::None),
    ("AddBucket", "bucket add s3://item --endpoint {url} @", Effect::None),
    ("RemoveBucket", "bucket remove s3://item @", Effect::None),
    ("SetAlarm", "alarm set item DatabaseConnections --above 80 @", Effect::None),
    ("RemoveAlarms", "alarm remove item", Effect::None),
    ("EnableAlarmActions", "alarm mute item", Effect::None),
    ("SetAlarmState", "alarm test item", Effect::None),
    ("SetDefaultAlarmTargets", "alarm notify {url}", Effect::None),
    ("AddSubscription", "subscription add item {url}", Effect::None),
    ("ChangeSubscription", "subscription disable item", Effect::None),
    ("RemoveSubscription", "subscription remove item", Effect::None),
    ("ChangeParameters", "parameter set {parameter}={n} @", Effect::Set),
    ("SetInstanceClass", "instance-class set writer db.t4g.medium @; instance-class reset writer @", Effect::None),
    ("SetCapacity", "capacity 0.5-1 @", Effect::None),
    ("SetCapacity", "capacity off @", Effect::None),
    ("SetAutoscaling", "reader autoscale 0-2 --cpu 90 @; reader autoscale off @", Effect::None),
    ("AddStorageNode", "storage add --zone b", Effect::None),
    ("ReplaceStorageNode", "storage replace {node} --no-wait", Effect::None),
    ("DrainStorageNode", "storage drain {node} --no-wait", Effect::None),
    ("KeepStorageNode", "storage keep {node}", Effect::None),
    ("RemoveStorageNode", "storage remove {node}", Effect::None),
    ("ScrubStorage", "storage scrub {node} --wait", Effect::None),
    ("DiscardSecrets", "metadata discard-secrets", Effect::None),
    ("SetRetention", "retention {n}s @", Effect::None),
    // A single host refuses most of these. They succeed in the sequences of `regions.rs`.
    ("RecoverMetadata", "metadata recover", Effect::None),
    ("InviteHost RevokeTokens RotateAuthority", "host invite; host revoke-tokens; ca rotate", Effect::None),
    ("DrainHost KeepHost RemoveHost", "host drain host-1; host keep host-1; host remove host-1", Effect::None),
    ("SetHostAddresses", "host set-address host-1=127.0.0.1", Effect::None),
    ("InviteRegion AttachCluster ForgetRegion", "global invite eu @; global attach {name}; global forget eu", Effect::None),
    ("CreateGlobalDatabase SetRpo RenameGlobalDatabase", "global create --region us @; global rpo off @; global rename g{n} @; global remove us @", Effect::None),
    ("ProtectGlobalDatabase RemoveRegion", "global unprotect @; global remove eu @", Effect::None),
    ("SwitchOverToRegion CancelSwitchover", "global switchover eu @; global switchover --cancel @", Effect::None),
    ("FailOverToRegion", "global failover eu --allow-data-loss @", Effect::None),
];

const OF_DISRUPTIONS: [&str; 3] = ["PrepareAccount", "StartHost", "StopHost"];
/// It changes no data directory.
const OF_SOFTWARE: [&str; 1] = ["InstallEngine"];
/// Only the API calls these.
const WITHOUT_COMMAND: [&str; 4] = ["NameInstance", "RotateMasterPassword", "SetProxyEndpoints", "TagAlarm"];

#[test]
fn every_operation_that_changes_something_has_a_step() -> anyhow::Result<()> {
    let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/control/control-api/src");
    let declarations = Command::new("grep")
        .args(["-rhoP", r"^ +(?!Query)[A-Z]\w+ \K[A-Z]\w+(?= -> )", sources])
        .output()?;
    let covered = STEPS.iter().flat_map(|(operations, ..)| operations.split(' '));
    let covered = BTreeSet::from_iter(covered.chain(OF_DISRUPTIONS).chain(OF_SOFTWARE).chain(WITHOUT_COMMAND));
    let differences = &covered ^ &str::from_utf8(&declarations.stdout)?.lines().collect();
    assert!(differences.is_empty(), "{differences:?}");
    Ok(())
}
