//! Man pages: one for each program and each of its commands.
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use clap::Command;
use clap_mangen::Man;

/// Writes the pages of a program into `directory`.
pub(crate) fn write(mut program: Command, directory: &Path) -> io::Result<()> {
    program.build();
    command(&program, directory)
}

fn command(command: &Command, directory: &Path) -> io::Result<()> {
    let man = Man::new(command.clone());
    let mut page = File::create(directory.join(man.get_filename()))?;
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    // The library would list a hundred flags here.
    let usage = command.clone().render_usage().to_string();
    let usage = usage
        .trim_start_matches("Usage:")
        .trim()
        .replace('-', "\\-");
    writeln!(page, ".SH SYNOPSIS\n{usage}")?;
    man.render_description_section(&mut page)?;
    if command.get_arguments().any(|arg| !arg.is_hide_set()) {
        man.render_options_section(&mut page)?;
    }
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    if command.get_after_long_help().is_some() || command.get_after_help().is_some() {
        man.render_extra_section(&mut page)?;
    }
    for inner in command
        .get_subcommands()
        .filter(|inner| !inner.is_hide_set())
    {
        // Flags that all commands have stand on the program's own page.
        let inner = inner.clone().mut_args(|arg| {
            let is_shown_above = arg.is_global_set();
            if is_shown_above { arg.hide(true) } else { arg }
        });
        self::command(&inner, directory)?;
    }
    Ok(())
}
