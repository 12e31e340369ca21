//! The pinned releases of the models and of ONNX Runtime.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::config::{EMBEDDING_TOKENS_MAX, SENTIMENT_TOKENS_MAX};

/// A local model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Maps an English text to a vector.
    Embeddings,
    /// Rates a text as a product review.
    Sentiment,
}

/// A file whose content is known in advance.
pub(crate) struct Pinned {
    pub(crate) path: &'static str,
    pub(crate) bytes: u64,
    pub(crate) sha256: &'static str,
}

/// One revision of a repository on Hugging Face.
pub(crate) struct Release {
    pub(crate) repository: &'static str,
    pub(crate) revision: &'static str,
    pub(crate) vocabulary: Pinned,
    pub(crate) weights: Pinned,
    /// The graph that this program carries, if the weights are not an ONNX file.
    pub(crate) graph: Option<(Pinned, &'static [u8])>,
    pub(crate) tokens_max: usize,
}

/// Microsoft's package of ONNX Runtime on PyPI.
pub(crate) struct Wheel {
    pub(crate) architecture: &'static str,
    pub(crate) folder_url: &'static str,
    pub(crate) archive: Pinned,
    /// Where the library's DEFLATE stream begins in the archive.
    pub(crate) library_offset: usize,
    pub(crate) library: Pinned,
}

/// The languages on which the sentiment model was trained.
pub(crate) const LANGUAGES: [&str; 6] = ["de", "en", "es", "fr", "it", "nl"];
pub(crate) const PINNED_RUNTIME: &str = "libonnxruntime.so.1.28.0";
/// The copy of a library that the operator has supplied. It takes precedence.
pub(crate) const SUPPLIED_RUNTIME: &str = "libonnxruntime.so";

pub(crate) static WHEELS: [Wheel; 2] = [
    Wheel {
        architecture: "x86_64",
        folder_url: "https://files.pythonhosted.org/packages/f3/17/4e5ecd8764f87573c495d834ce79e61ecca47f7a01d1e444a606e570edcb",
        archive: Pinned {
            path: "onnxruntime-1.28.0-cp311-cp311-manylinux_2_27_x86_64.manylinux_2_28_x86_64.whl",
            bytes: 19_193_162,
            sha256: "a166b78ee04f3a37fa1ef82034b6a3ce96d9684e582d4d30b296de83e9998bb5",
        },
        library_offset: 46_251,
        library: Pinned {
            path: PINNED_RUNTIME,
            bytes: 24_272_944,
            sha256: "aa4079d18f4ea7a5f3a94d80cd4bbe0f2740436626622d64d793803a20381083",
        },
    },
    Wheel {
        architecture: "aarch64",
        folder_url: "https://files.pythonhosted.org/packages/ea/97/b7ce1bc8bb6048b5fe9129f55d6506dc19499068ef2e0a0af1ae3c8aa4e7",
        archive: Pinned {
            path: "onnxruntime-1.28.0-cp311-cp311-manylinux_2_27_aarch64.manylinux_2_28_aarch64.whl",
            bytes: 17_039_880,
            sha256: "8d66f9ceb29909c70839e4e4fb3435c7b490050d8f162bd5f3aba4ca01ee517f",
        },
        library_offset: 46_251,
        library: Pinned {
            path: PINNED_RUNTIME,
            bytes: 20_657_248,
            sha256: "23a37c2994bc273e1d59a4f49af6cba5bf1cfbc29f04907ec27df375aba50a7d",
        },
    },
];

static EMBEDDINGS: Release = Release {
    repository: "Xenova/all-MiniLM-L6-v2",
    revision: "751bff37182d3f1213fa05d7196b954e230abad9",
    vocabulary: Pinned {
        path: "vocab.txt",
        bytes: 231_508,
        sha256: "07eced375cec144d27c900241f3e339478dec958f92fddbc551f295c992038a3",
    },
    weights: Pinned {
        path: "onnx/model.onnx",
        bytes: 90_387_606,
        sha256: "759c3cd2b7fe7e93933ad23c4c9181b7396442a2ed746ec7c1d46192c469c46e",
    },
    graph: None,
    tokens_max: EMBEDDING_TOKENS_MAX,
};

static SENTIMENT: Release = Release {
    repository: "nlptown/bert-base-multilingual-uncased-sentiment",
    revision: "8f6f4e3a8f70be4b65d3a4a8762b6d781cda240d",
    vocabulary: Pinned {
        path: "vocab.txt",
        bytes: 871_891,
        sha256: "87b44292b452f6c05afa49b2e488e7eedf79ea4f4c39db6f2f4b37764228ef3f",
    },
    weights: Pinned {
        path: "model.safetensors",
        bytes: 669_464_588,
        sha256: "0435c6c12c80a0a2206137c9fa8f6478fce4f4de88ac3d43d0f0e0da3c8c767b",
    },
    graph: Some((
        Pinned {
            path: "graph.onnx",
            bytes: 272_930,
            sha256: "981bddc66b4aecf04a96d1cd519415707393e33929f2efe25444c0f9cf800d39",
        },
        include_bytes!("../graphs/sentiment.onnx"),
    )),
    tokens_max: SENTIMENT_TOKENS_MAX,
};

impl Kind {
    /// The repository on Hugging Face.
    pub fn repository(self) -> &'static str {
        self.release().repository
    }

    /// Whether a folder of models has all files of this one, with their full sizes.
    pub fn is_installed(self, models: &Path) -> bool {
        let (release, folder) = (self.release(), self.folder(models));
        [&release.vocabulary, &release.weights, release.onnx_file()]
            .iter()
            .all(|file| {
                folder
                    .join(file.path)
                    .metadata()
                    .is_ok_and(|found| found.len() == file.bytes)
            })
    }

    pub(crate) fn release(self) -> &'static Release {
        match self {
            Kind::Embeddings => &EMBEDDINGS,
            Kind::Sentiment => &SENTIMENT,
        }
    }

    /// Its own folder in a folder of models.
    pub(crate) fn folder(self, models: &Path) -> PathBuf {
        models.join(format!("{self}-{:.8}", self.release().revision))
    }
}

impl Release {
    pub(crate) fn onnx_file(&self) -> &Pinned {
        self.graph.as_ref().map_or(&self.weights, |(file, _)| file)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Kind::Embeddings => "embeddings",
            Kind::Sentiment => "sentiment",
        })
    }
}
