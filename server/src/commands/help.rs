//! The summary that `varve help` prints, and `varve -h` on a terminal.

pub(super) const SUMMARY: &str = "\
An etcd-compatible replicated key-value store.

Usage: varve [FLAGS]           Run a member, by default on localhost:2379
       varve COMMAND [FLAGS]

Commands:
  preflight    Check an etcd member before migration
  recover      Recover a cluster after quorum loss or total loss
  convert      Change the storage engine of a data directory
  health       Check the member in this container
  gateway      Run a TCP proxy
  grpc-proxy   Run a gRPC proxy

Common flags:
  --name NAME                       Name of this member (default: default)
  --data-dir DIR                    Data directory (default: NAME.etcd)
  --config-file FILE                Read etcd's settings from a file
  --listen-client-urls URLS         Where to listen for clients
  --advertise-client-urls URLS      Where clients reach this member
  --certs-dir DIR                   Use mTLS, with 'varveutl certs create'
  --advertise-host HOST[:PORT]      This member's address, for --certs-dir
  --initial-cluster NAME=URL,...    Create a cluster with these peer URLs
  --join URLS                       Join the cluster at these client URLs
  --auto-compaction-retention TIME  Discard older history, such as 1h
  --quota-backend-bytes SIZE        Database size limit (default: 2GiB)
  --archive URL                     Archive writes for point-in-time recovery
  --log-level LEVEL                 Print the full log: debug, info, warn, error

Run 'varve --help' for all flags, and 'varve help COMMAND' for a command's.
Use varvectl for a running cluster, and varveutl for backups and certificates.";

#[cfg(test)]
mod tests {
    use super::SUMMARY;
    use crate::config::Config;

    #[test]
    fn the_summary_fits_a_screen_and_names_what_exists() {
        assert!(SUMMARY.lines().count() <= 30);
        assert!(SUMMARY.lines().all(|line| line.len() <= 80));
        let program = crate::commands::command_line();
        for command in program.get_subcommands() {
            assert!(SUMMARY.contains(&format!("\n  {} ", command.get_name())));
        }
        for line in SUMMARY.lines().filter_map(|line| line.strip_prefix("  --")) {
            let name = line.split(' ').next();
            let mut flags = program.get_arguments();
            assert!(flags.any(|flag| flag.get_long() == name), "{line}");
        }
    }

    #[test]
    fn the_full_help_introduces_every_command() {
        let help = Config::command_line().render_long_help().to_string();
        // The flags' texts come after the usage, and may name a command by chance.
        let (introduction, _) = help.split_once("Usage:").unwrap();
        let words = introduction.split_whitespace().collect::<Vec<_>>();
        let introduction = words.join(" ");
        for command in crate::commands::command_line().get_subcommands() {
            let entry = format!(" {} (", command.get_name());
            assert!(introduction.contains(&entry), "{entry:?}: {introduction}");
        }
    }
}
