//! Merges findings that repeat for several members, so that a report gives each piece of advice once.
use crate::Finding;

/// Findings with the same weight and steps, and either one summary or one explanation.
#[derive(Debug)]
pub struct Merged<'a> {
    pub first: &'a Finding,
    /// All of them, including the first.
    pub findings: Vec<&'a Finding>,
    summaries: Vec<&'a str>,
    pub details: Vec<&'a str>,
}

impl<'a> Merged<'a> {
    fn absorb(&mut self, finding: &'a Finding) -> bool {
        if (self.first.weight, &self.first.steps) != (finding.weight, &finding.steps) {
            return false;
        }
        let has_advice = !(finding.why.is_empty() && finding.steps.is_empty());
        let (list, text) = if self.summaries == [finding.what.as_str()] {
            (&mut self.details, finding.why.as_str())
        } else if has_advice && self.details == [finding.why.as_str()] {
            (&mut self.summaries, finding.what.as_str())
        } else {
            return false;
        };
        if !list.contains(&text) {
            list.push(text);
        }
        self.findings.push(finding);
        true
    }

    /// The summaries, with `Member a: X` and `Member b: X` joined as `Members a, b: X`.
    pub fn summaries(&self) -> Vec<String> {
        let mut lines: Vec<(Vec<&str>, &str)> = Vec::new();
        for summary in &self.summaries {
            let parts = summary
                .strip_prefix("Member ")
                .and_then(|it| it.split_once(": "));
            let Some((name, text)) = parts.filter(|(name, _)| !name.contains(' ')) else {
                lines.push((Vec::new(), *summary));
                continue;
            };
            match lines.iter_mut().find(|(_, known)| *known == text) {
                Some((names, _)) => names.push(name),
                None => lines.push((vec![name], text)),
            }
        }
        let lines = lines.into_iter().map(|(names, text)| match names[..] {
            [] => text.to_owned(),
            [name] => format!("Member {name}: {text}"),
            _ => format!("Members {}: {text}", names.join(", ")),
        });
        lines.collect()
    }
}

/// Each group takes the position of its first finding.
pub fn merge(findings: &[Finding]) -> Vec<Merged<'_>> {
    let mut groups: Vec<Merged<'_>> = Vec::new();
    for finding in findings {
        if !groups.iter_mut().any(|group| group.absorb(finding)) {
            groups.push(Merged {
                first: finding,
                findings: vec![finding],
                summaries: vec![&finding.what],
                details: vec![&finding.why],
            });
        }
    }
    groups
}

#[cfg(test)]
mod tests;
