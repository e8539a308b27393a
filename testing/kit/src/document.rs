//! The parts of a documentation page that tests use.

/// The commands of a page, in their order: the code blocks marked `sh`. Other blocks are examples of output or files.
pub fn commands(page: &str) -> Vec<String> {
    blocks(page, "sh")
}

/// The code blocks of a page that are marked with this language.
pub fn blocks(page: &str, language: &str) -> Vec<String> {
    let begin = format!("\n```{language}\n");
    let blocks = page.split(begin.as_str()).skip(1);
    blocks.filter_map(|rest| Some(rest.split_once("\n```")?.0.to_owned())).collect()
}

/// The part of a page below a heading such as `## Ports`, up to the next heading of its level or above.
pub fn section<'a>(page: &'a str, heading: &str) -> Option<&'a str> {
    let (_, rest) = page.split_once(&format!("\n{heading}\n"))?;
    let level = heading.bytes().take_while(|byte| *byte == b'#').count();
    // Skip level 1: a single # marks the title of the page, or a comment in a command.
    let next = (2..=level).filter_map(|level| rest.find(&format!("\n{} ", "#".repeat(level))));
    rest.get(..next.min().unwrap_or(rest.len()))
}

#[cfg(test)]
mod tests {
    use super::{commands, section};

    #[test]
    fn only_blocks_marked_sh_are_commands() {
        let page = "# A page\n\n```sh\nls\n```\n\n```yaml\nkind: Pod\n```\n\n```sh\ndate \\\n  --utc\n```\nThe end.\n";
        assert_eq!(commands(page), ["ls", "date \\\n  --utc"]);
    }

    #[test]
    fn a_section_ends_at_the_next_heading_of_its_level_or_above() {
        let page = "# Page\n## A\none\n### B\n# no heading\n### C\nthree\n## D\nfour\n";
        assert_eq!(section(page, "## A"), Some("one\n### B\n# no heading\n### C\nthree"));
        assert_eq!(section(page, "### B"), Some("# no heading"));
        assert_eq!(section(page, "### C"), Some("three"));
        assert_eq!(section(page, "## D"), Some("four\n"));
        assert_eq!(section(page, "## E"), None);
    }
}
