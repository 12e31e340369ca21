//! Installs a model and ONNX Runtime in a folder of models.

use std::env::consts::ARCH;
use std::path::{Path, PathBuf};

use miniz_oxide::inflate::decompress_to_vec;

use crate::catalog::{Kind, Pinned, SUPPLIED_RUNTIME, WHEELS, Wheel};
use crate::download::download;
use crate::encoder::Encoder;
use crate::error::Error;
use crate::runtime;
use crate::staging::{Progress, Sink, Staging, read};

const HUGGING_FACE: &str = "https://huggingface.co";

/// Where the files come from.
pub enum Source {
    /// Hugging Face, or its mirror at this URL. ONNX Runtime comes from PyPI.
    Hub(Option<String>),
    /// A copy of the model's repository, or of another host's folder of models. The network is not used.
    Folder(PathBuf),
}

/// Fetches the files that are missing or damaged, and runs the model once. `library` replaces the pinned ONNX Runtime.
/// `progress` takes a label, the bytes that are done, and all bytes.
pub fn pull(
    kind: Kind,
    models: &Path,
    source: &Source,
    library: Option<&Path>,
    progress: Progress<'_>,
) -> Result<(), Error> {
    let staging = Staging::lock(models, progress)?;
    let supplied = models.join(SUPPLIED_RUNTIME);
    if let Some(library) = library {
        staging.replace(&supplied, &|sink| read(library, sink), |staged| {
            runtime::load(staged).map(drop)
        })?;
    }
    let (release, folder) = (kind.release(), kind.folder(models));
    for file in [&release.vocabulary, &release.weights] {
        staging.install(&folder, file, &|sink| fetch_model(kind, file, source, sink))?;
    }
    if let Some((file, graph)) = &release.graph {
        staging.install(&folder, file, &|sink| sink(graph))?;
    }
    if !supplied.exists() {
        let wheel = WHEELS.iter().find(|wheel| wheel.architecture == ARCH);
        let wheel = wheel.ok_or_else(|| Error::Runtime(format!("no build is pinned for {ARCH}")))?;
        staging.install(models, &wheel.library, &|sink| {
            fetch_runtime(&staging, wheel, source, sink)
        })?;
    }
    Encoder::load(kind, models)?.run(&["test"], &|| false, |_, _| ())?;
    Ok(())
}

fn fetch_model(kind: Kind, file: &Pinned, source: &Source, sink: Sink<'_>) -> Result<(), Error> {
    match source {
        Source::Hub(mirror) => {
            let (hub, release) = (
                mirror.as_deref().unwrap_or(HUGGING_FACE).trim_end_matches('/'),
                kind.release(),
            );
            download(
                &format!("{hub}/{}/resolve/{}", release.repository, release.revision),
                file,
                sink,
            )
        }
        Source::Folder(models) if kind.folder(models).exists() => read(&kind.folder(models).join(file.path), sink),
        Source::Folder(repository) => read(&repository.join(file.path), sink),
    }
}

fn fetch_runtime(staging: &Staging<'_>, wheel: &Wheel, source: &Source, sink: Sink<'_>) -> Result<(), Error> {
    let Wheel { archive, library, .. } = wheel;
    if let Source::Folder(folder) = source
        && folder.join(library.path).exists()
    {
        return read(&folder.join(library.path), sink);
    }
    let fetch = |sink: Sink<'_>| match source {
        Source::Hub(_) => download(wheel.folder_url, archive, sink),
        Source::Folder(folder) if folder.join(archive.path).exists() => read(&folder.join(archive.path), sink),
        Source::Folder(folder) => Err(Error::Runtime(format!("{} lacks {}", folder.display(), archive.path))),
    };
    let mut zipped = Vec::new();
    staging.verify("fetched", archive, &fetch, &mut |bytes| {
        zipped.extend_from_slice(bytes);
        Ok(())
    })?;
    let unpacked = decompress_to_vec(&zipped[wheel.library_offset..]);
    sink(&unpacked.map_err(|error| Error::Runtime(error.to_string()))?)
}
