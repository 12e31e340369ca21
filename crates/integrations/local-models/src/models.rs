//! Embeddings and sentiments, from the outputs of the two models.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use crate::catalog::{Kind, LANGUAGES};
use crate::encoder::Encoder;
use crate::error::Error;

/// The models in a folder. Each is loaded at its first use. All calls block, and must not run on an asynchronous runtime.
pub struct Models {
    folder: PathBuf,
    loaded: [Mutex<Option<Arc<Encoder>>>; 2],
}

/// The meaning of a text.
pub struct Embedding {
    /// It has length 1, so the dot product of two is their cosine similarity.
    pub vector: Vec<f32>,
    /// The tokens that the model has read.
    pub tokens_count: usize,
}

/// The opinion in a text.
pub struct Sentiment {
    /// `NEGATIVE`, `NEUTRAL` or `POSITIVE`.
    pub label: &'static str,
    /// The label's probability.
    pub confidence: f32,
}

impl Models {
    /// Reads nothing yet.
    pub fn new(folder: PathBuf) -> Models {
        Models {
            folder,
            loaded: Default::default(),
        }
    }

    /// Returns one embedding for each text.
    pub fn embed(&self, texts: &[&str], is_cancelled: &dyn Fn() -> bool) -> Result<Vec<Embedding>, Error> {
        self.encoder(Kind::Embeddings)?.run(texts, is_cancelled, pool)
    }

    /// Returns one sentiment for each text, whose language must have passed [`check_language`].
    pub fn detect_sentiment(&self, texts: &[&str], is_cancelled: &dyn Fn() -> bool) -> Result<Vec<Sentiment>, Error> {
        self.encoder(Kind::Sentiment)?
            .run(texts, is_cancelled, |logits, _| classify(logits))
    }

    fn encoder(&self, kind: Kind) -> Result<Arc<Encoder>, Error> {
        let mut loaded = self.loaded[kind as usize]
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        match &*loaded {
            Some(encoder) => Ok(encoder.clone()),
            None => Ok(loaded.insert(Arc::new(Encoder::load(kind, &self.folder)?)).clone()),
        }
    }
}

/// Refuses a language on which the sentiment model was not trained.
pub fn check_language(code: &str) -> Result<(), Error> {
    match LANGUAGES.contains(&code) {
        true => Ok(()),
        false => Err(Error::UnsupportedLanguage(code.to_owned())),
    }
}

/// The normalized mean of the tokens' vectors, as in Sentence Transformers.
fn pool(states: &[f32], tokens_count: usize) -> Embedding {
    let mut vector = vec![0.0; states.len() / tokens_count];
    for state in states.chunks_exact(vector.len()) {
        vector.iter_mut().zip(state).for_each(|(sum, value)| *sum += value);
    }
    let length = vector.iter().map(|value| value * value).sum::<f32>().sqrt();
    vector.iter_mut().for_each(|value| *value /= length);
    Embedding { vector, tokens_count }
}

/// The model scores ratings of one to five stars. The median rating decides, so a text that favors neither side is neutral.
fn classify(logits: &[f32]) -> Sentiment {
    let weight = |logits: &[f32]| logits.iter().map(|logit| f64::from(*logit).exp()).sum::<f64>();
    let [negative, neutral, positive] =
        [0..2, 2..3, 3..5].map(|stars| (weight(&logits[stars]) / weight(logits)) as f32);
    let (label, confidence) = [("NEGATIVE", negative), ("POSITIVE", positive)]
        .into_iter()
        .find(|(_, probability)| 0.5 < *probability)
        .unwrap_or(("NEUTRAL", neutral));
    Sentiment { label, confidence }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_embedding_is_the_normalized_mean() {
        assert_eq!(pool(&[1.0, -5.0, 2.0, 1.0], 2).vector, [0.6, -0.8]);
    }

    #[test]
    fn the_median_rating_decides_the_sentiment() {
        for (stars, label, confidence) in [
            ([0.3, 0.3, 0.38, 0.01, 0.01], "NEGATIVE", 0.6),
            ([0.3, 0.1, 0.15, 0.05, 0.4], "NEUTRAL", 0.15),
            ([0.1, 0.1, 0.1, 0.2, 0.5], "POSITIVE", 0.7),
        ] {
            let found = classify(&stars.map(f32::ln));
            assert_eq!(found.label, label);
            assert!((found.confidence - confidence).abs() < 1e-6);
        }
    }
}
