use super::command_line::{expand, words};
use super::directives::Directives;

/// The command of a unit that has this drop-in.
fn command(drop_in: &str) -> Result<String, String> {
    let mut directives = Directives::default();
    directives.read("[Service]\nExecStart=varve\n[Install]\nAlias=a.service");
    directives.read(&format!("[Unit]\nWants=b\n[Service]\n{drop_in}"));
    directives.command().map(str::to_owned)
}

#[test]
fn only_known_directives_are_accepted() {
    for (drop_in, expected) in [
        ("LimitNOFILE=1\nExecStartPre=-+/bin/mkdir /a", "varve"),
        (
            "BindPaths=/a\nBindPaths=\nPrivateNetwork=no\n#RootImage=/a",
            "varve",
        ),
        (
            "ExecStart=\nExecStart = varve\\\n# b\n--name a\\",
            "varve --name a",
        ),
    ] {
        assert_eq!(command(drop_in).as_deref(), Ok(expected));
    }
    for (drop_in, cause) in [
        ("RootDirectory=/a", "RootDirectory="),
        (" BindPaths = /a:/b", "BindPaths="),
        ("TemporaryFileSystem=/var/lib", "TemporaryFileSystem="),
        ("NetworkNamespacePath=/a", "NetworkNamespacePath="),
        ("UnsetEnvironment=ETCD_DATA_DIR", "UnsetEnvironment="),
        ("StateDirectory=a:b", "StateDirectory="),
        ("OfALaterRelease=yes", "OfALaterRelease="),
        ("ExecStartPre=+/bin/mount /a", "ExecStartPre=/bin/mount"),
        ("ExecStartPre=true ; mount /a", "ExecStartPre=true"),
        ("ExecStart=varve", "no single ExecStart="),
    ] {
        assert_eq!(command(drop_in), Err(cause.to_owned()));
    }
}

#[test]
fn words_keep_their_quoted_spaces_and_get_systemds_specifiers() {
    let read = words(
        "-varve --name %H '' --data-dir=\"/a b\"",
        "varve --name box  --data-dir=/a b",
    );
    assert_eq!(
        read.unwrap(),
        ["varve", "--name", "box", "", "--data-dir=/a b"]
    );
    for (line, loaded) in [
        ("varve --data-dir %f", "varve --data-dir /a b"),
        (r"varve --data-dir /a\x2db", "varve --data-dir /a-b"),
        (":varve $A", "varve $A"),
        (":%h/varve $A", "/root/varve $A"),
        ("@/bin/wrapper varve", "varve"),
        ("varve ; varve", "varve"),
    ] {
        assert!(words(line, loaded).is_err(), "{line}");
    }
}

#[test]
fn only_the_units_own_variables_are_expanded() {
    let variables = [("A", "a 'b c'"), ("EMPTY", ""), ("OPEN", "'a")];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let expanded = |word: &str| expand(&[word.to_owned()], &variables);
    assert_eq!(expanded("$A").unwrap(), ["a", "b c"]);
    assert_eq!(expanded("/${A}/$$A${EMPTY}").unwrap(), ["/a 'b c'/$A"]);
    assert_eq!(expanded("$EMPTY"), Ok(Vec::new()));
    for word in [
        "${STATE_DIRECTORY}/a",
        "$UNSET",
        "$A/b",
        "/$A",
        "${A:-b}",
        "${A",
        "$OPEN",
    ] {
        assert!(expanded(word).is_err(), "{word}");
    }
}
