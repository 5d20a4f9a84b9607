use super::*;

const DEPENDENCIES: &str = "[dependencies]\nvarve-wal = { path = \"../varve/wal\" }\n";
const PROGRAM: &str = "fn main() {\n    assert!(true);\n}\n";

fn page(dependencies: &str, program: &str) -> String {
    format!(
        "# varve-wal\n\n```sh\nls\n```\n\n```toml\n{dependencies}```\n\n```rust,no_run\n{program}```\n\n\
         ```rust\nfn other() {{}}\n```\n"
    )
}

/// What is wrong with the first example of a README.
fn complaint(dependencies: &str, program: &str) -> String {
    let page = page(dependencies, program);
    let refused = first_example("wal/README.md", &page).expect_err("it is refused");
    refused.to_string()
}

#[test]
fn the_first_example_of_a_readme_comes_with_its_dependencies() {
    let example = first_example("wal/README.md", &page(DEPENDENCIES, PROGRAM)).unwrap();
    assert_eq!(example.program, PROGRAM);
    assert_eq!(
        example.dependencies_in(Path::new("/src/varve")),
        "[dependencies]\nvarve-wal = { path = \"/src/varve/wal\" }\n"
    );
}

#[test]
fn a_crate_page_is_read_like_a_readme() {
    let readme = page(DEPENDENCIES, PROGRAM);
    let documentation: String = readme
        .lines()
        .map(|line| format!("//! {line}").trim_end().to_owned() + "\n")
        .collect();
    let source = format!("{documentation}mod a;\n//! ```rust\n");
    assert_eq!(
        first_example("wal/src/lib.rs", &source).unwrap(),
        first_example("wal/README.md", &readme).unwrap()
    );
}

#[test]
fn an_example_that_a_stranger_cannot_paste_is_refused() {
    let no_main = complaint(DEPENDENCIES, "assert!(true);\n");
    assert!(no_main.contains("`main`"), "{no_main}");
    let hidden = complaint(DEPENDENCIES, &format!("# use std::fs;\n{PROGRAM}"));
    assert!(hidden.contains("hidden"), "{hidden}");
    let alone = complaint("", PROGRAM);
    assert!(alone.contains("[dependencies]"), "{alone}");
    let feature = "[dependencies]\nvarve-vfs = { path = \"../varve/vfs\", features = [\"sim\"] }\n";
    let feature = complaint(feature, PROGRAM);
    assert!(feature.contains("feature"), "{feature}");
    let nothing = complaint(DEPENDENCIES, "fn main() {}\n");
    assert!(nothing.contains("assert"), "{nothing}");
}
