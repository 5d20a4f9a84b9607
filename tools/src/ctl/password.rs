//! Passwords, from the terminal or from standard input.
use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use rustix::process::{Signal, getpid, kill_process};
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr,
};

/// What Ctrl-C types. As a signal it would leave the terminal without its echo.
const INTERRUPT: u8 = 3;

/// Shows the terminal's input again, however the reading ends.
struct Hidden(Termios);

impl Hidden {
    fn begin() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut hidden = before.clone();
        hidden
            .local_modes
            .remove(LocalModes::ECHO | LocalModes::ISIG);
        // Hands over what was typed, as the Enter key does.
        hidden.special_codes[SpecialCodeIndex::VEOL] = INTERRUPT;
        // Flushing would discard a password that was pasted, or sent by a program, before the prompt.
        tcsetattr(io::stdin(), OptionalActions::Now, &hidden)?;
        Ok(Self(before))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        // The terminal is gone if this fails.
        let _gone = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

/// Asks for a password, which is not shown while it is typed.
pub(crate) fn ask(prompt: &str) -> io::Result<String> {
    // The reply can follow the prompt at once, so the echo must already be off.
    let hidden = io::stdin().is_terminal().then(Hidden::begin).transpose()?;
    let mut terminal = io::stderr();
    write!(terminal, "{prompt}")?;
    terminal.flush()?;
    let Some(hidden) = hidden else {
        return read();
    };
    let mut typed = Vec::new();
    for byte in io::stdin().lock().bytes() {
        match byte? {
            b'\n' => break,
            INTERRUPT => {
                drop(hidden);
                kill_process(getpid(), Signal::INT)?;
                return Err(io::ErrorKind::Interrupted.into());
            }
            byte => typed.push(byte),
        }
    }
    writeln!(terminal)?;
    String::from_utf8(typed).map_err(io::Error::other)
}

/// Reads a line and removes one line ending.
fn read() -> io::Result<String> {
    Ok(io::stdin()
        .lock()
        .lines()
        .next()
        .transpose()?
        .unwrap_or_default())
}

/// Reads the first word of a line, as etcdctl does with `fmt.Scanf("%s")`.
pub(crate) fn read_word() -> io::Result<String> {
    let line = read()?;
    let mut words = line.split_whitespace();
    let password = words.next().unwrap_or_default();
    if words.next().is_some() {
        writeln!(
            io::stderr(),
            "Warning: only the first word of the input is used as the password"
        )?;
    }
    Ok(password.to_owned())
}
