//! One loaded model, and the division of a batch into runs.

use std::path::Path;

use ort::session::Session;
use ort::value::Tensor;
use tokio::sync::Mutex;

use crate::catalog::Kind;
use crate::config::{RUN_TOKENS_MAX, THREADS_MAX};
use crate::error::Error;
use crate::runtime;
use crate::tokenizer::Tokenizer;

pub(crate) struct Encoder {
    tokenizer: Tokenizer,
    /// This lock is fair, so a large batch does not hold up the queries of other sessions.
    session: Mutex<Session>,
}

impl Encoder {
    pub(crate) fn load(kind: Kind, models: &Path) -> Result<Encoder, Error> {
        let library = runtime::installed(models).filter(|_| kind.is_installed(models));
        let environment = runtime::load(&library.ok_or(Error::NotInstalled(kind))?)?;
        let (release, folder) = (kind.release(), kind.folder(models));
        let path = folder.join(release.vocabulary.path);
        let vocabulary = std::fs::read_to_string(&path).map_err(Error::reading(&path))?;
        let tokenizer = Tokenizer::new(&vocabulary, release.tokens_max).ok_or(Error::NotInstalled(kind))?;
        let cpus_count = std::thread::available_parallelism().map_or(1, usize::from);
        // Spinning threads would take CPU time from the database, and each shape of a run would keep a memory pattern.
        let session = Session::builder(&environment)?
            .with_intra_threads(cpus_count.min(THREADS_MAX))?
            .with_intra_op_spinning(false)?
            .with_memory_pattern(false)?
            .commit_from_file(folder.join(release.onnx_file().path))?;
        let session = Mutex::new(session);
        Ok(Encoder { tokenizer, session })
    }

    /// Passes the model's output for each text, and the text's number of tokens, to `interpret`.
    ///
    /// Only texts with the same number of tokens share a run. Padding would change the rounding of their results.
    pub(crate) fn run<T>(
        &self,
        texts: &[&str],
        is_cancelled: &dyn Fn() -> bool,
        interpret: fn(&[f32], usize) -> T,
    ) -> Result<Vec<T>, Error> {
        let mut rows = Vec::from_iter(texts.iter().map(|text| self.tokenizer.encode(text)).enumerate());
        rows.sort_by_key(|(_, tokens)| tokens.len());
        let groups = rows.chunk_by(|(_, left), (_, right)| left.len() == right.len());
        let mut results = Vec::with_capacity(texts.len());
        for run in groups.flat_map(|group| group.chunks((RUN_TOKENS_MAX / group[0].1.len()).max(1))) {
            let mut session = self.session.blocking_lock();
            if is_cancelled() {
                return Err(Error::Cancelled);
            }
            let tokens = Vec::from_iter(run.iter().flat_map(|(_, tokens)| tokens).copied());
            let tokens_count = tokens.len() / run.len();
            let tensor = |values: Vec<i64>| Tensor::from_array(([run.len(), tokens_count], values));
            let outputs = session.run(ort::inputs![
                "attention_mask" => tensor(vec![1; tokens.len()])?,
                "token_type_ids" => tensor(vec![0; tokens.len()])?,
                "input_ids" => tensor(tokens)?,
            ])?;
            let (_, values) = outputs[0].try_extract_tensor::<f32>()?;
            for ((index, _), output) in run.iter().zip(values.chunks_exact(values.len() / run.len())) {
                results.push((*index, interpret(output, tokens_count)));
            }
        }
        results.sort_by_key(|(index, _)| *index);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }
}
