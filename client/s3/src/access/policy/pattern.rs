//! The wildcards of policies: `*` stands for any text, including slashes, and `?` for one character.

/// Whether all of `text` matches `pattern`. The time is at most the product of their lengths.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    let (mut pattern, mut text) = (pattern.chars(), text.chars());
    // What follows the last star, and the text that this star has not consumed.
    let mut retry = None;
    loop {
        match pattern.next() {
            Some('*') => {
                retry = Some((pattern.clone(), text.clone()));
                continue;
            }
            wanted => match (wanted, text.next()) {
                (None, None) => return true,
                (Some(wanted), Some(found)) if wanted == '?' || wanted == found => continue,
                _ => {}
            },
        }
        let Some((after_star, unconsumed)) = &mut retry else {
            return false;
        };
        if unconsumed.next().is_none() {
            return false;
        }
        (pattern, text) = (after_star.clone(), unconsumed.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn model(pattern: &[char], text: &[char]) -> bool {
        match (pattern, text) {
            ([], _) => text.is_empty(),
            (['*', rest @ ..], _) => (0..=text.len()).any(|skipped| model(rest, &text[skipped..])),
            ([wanted, rest @ ..], [found, others @ ..]) => (*wanted == '?' || wanted == found) && model(rest, others),
            (_, []) => false,
        }
    }

    /// Returns all words of up to five `letters`.
    fn words(letters: &str) -> Vec<Vec<char>> {
        let mut words = vec![Vec::new()];
        let mut next = 0;
        while words[next].len() < 5 {
            let stem = words[next].clone();
            words.extend(letters.chars().map(|letter| [&stem[..], &[letter]].concat()));
            next += 1;
        }
        words
    }

    #[test]
    fn every_short_pattern_matches_as_in_the_model() {
        let texts = words("aé");
        for pattern in words("aé*?") {
            for text in &texts {
                let found = matches(&String::from_iter(&pattern), &String::from_iter(text));
                assert_eq!(found, model(&pattern, text), "{pattern:?} {text:?}");
            }
        }
    }
}
