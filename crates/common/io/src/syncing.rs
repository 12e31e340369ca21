//! Several files are synced at the same time: the kernel then has the device flush its cache once for all.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

const SYNCS_AT_ONCE_MAX: usize = 8;

/// Makes a new folder durable with all that is in it, and the names that lead to it from `root`. Links are not followed.
pub fn sync_tree(root: &Path, folder: &Path) -> io::Result<()> {
    sync_each(&tree(root, folder)?, |path| File::open(path)?.sync_all())
}

fn tree(root: &Path, folder: &Path) -> io::Result<Vec<PathBuf>> {
    let way = folder.ancestors().take_while(|above| above.starts_with(root));
    let (mut paths, mut unlisted) = (Vec::from_iter(way.map(Path::to_owned)), vec![folder.to_owned()]);
    while let Some(folder) = unlisted.pop() {
        for entry in std::fs::read_dir(folder)? {
            let (path, kind) = entry.and_then(|entry| Ok((entry.path(), entry.file_type()?)))?;
            unlisted.extend(kind.is_dir().then(|| path.clone()));
            paths.extend((kind.is_dir() || kind.is_file()).then_some(path));
        }
    }
    Ok(paths)
}

/// A single file takes no further thread.
pub(crate) fn sync_each<T: Sync>(files: &[T], sync: impl Fn(&T) -> io::Result<()> + Sync) -> io::Result<()> {
    let sync = |files: &[T]| files.iter().try_for_each(&sync);
    let mut shares = files.chunks(files.len().div_ceil(SYNCS_AT_ONCE_MAX).max(1));
    let own = shares.next().unwrap_or_default();
    std::thread::scope(|scope| {
        let others = shares.map(|share| std::thread::Builder::new().spawn_scoped(scope, move || sync(share)));
        let others = others.collect::<io::Result<Vec<_>>>()?;
        sync(own)?;
        others
            .into_iter()
            .try_for_each(|other| other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_failure_of_any_one_sync_is_reported() {
        for count in 0..3 * SYNCS_AT_ONCE_MAX {
            let files = Vec::from_iter(0..count);
            for bad in 0..=count {
                let sync = |file: &usize| {
                    if *file == bad {
                        Err(io::Error::other("bad"))
                    } else {
                        Ok(())
                    }
                };
                assert_eq!(sync_each(&files, sync).is_ok(), bad == count, "{bad} of {count}");
            }
        }
    }

    #[test]
    fn a_tree_has_the_folders_that_name_it_and_nothing_behind_a_link() -> io::Result<()> {
        let root = std::env::temp_dir().join(format!("borealis-tree-{}", std::process::id()));
        std::fs::create_dir_all(root.join("a/new/b"))?;
        std::fs::write(root.join("a/new/b/file"), "")?;
        std::fs::write(root.join("a/other"), "")?;
        std::os::unix::fs::symlink("..", root.join("a/new/link"))?;
        let expected = ["a/new", "a", "", "a/new/b", "a/new/b/file"].map(|name| root.join(name));
        assert_eq!(tree(&root, &root.join("a/new"))?, expected);
        std::fs::remove_dir_all(root)
    }
}
