/**
 * The scope of each CLI command, which determines how the command behaves when `--host` selects a remote
 * agent. Commands that are not listed have the scope `fleet`.
 */

export type CommandScope =
  /** Every node gives the same result. */
  | "fleet"
  /** The command acts on the node that responds, and prints which node that is. */
  | "machine"
  /** Like `machine`, but destructive, so the user must name the node. */
  | "named-machine"
  /** The command uses the files, processes or kernel of the local computer. */
  | "here"
  /** The command contacts no agent, or only the agents of a lab. */
  | "nobody";

/** Scopes by command prefix, optionally with a flag. The longest match wins. */
const scopes: Readonly<Record<string, CommandScope>> = {
  status: "machine",
  doctor: "machine",
  image: "machine",
  "image load": "fleet",
  "image load --local": "machine",
  "promises --node": "machine",
  "net --node": "machine",
  invite: "machine",
  "invite ls": "fleet",
  "invite rm": "fleet",
  down: "named-machine",
  "image rm": "named-machine",
  "image prune": "named-machine",
  "volume rm": "named-machine",
  // Snapshots and CSI volumes, whose names contain `@`.
  "volume rm @": "fleet",
  "volume rm --node": "fleet",
  up: "here",
  install: "here",
  uninstall: "here",
  "vm prepare": "here",
  "down --forget": "here",
  "down --at-shutdown": "here",
  lab: "nobody",
  chaos: "nobody",
  context: "nobody",
  "node add --new-fleet": "nobody",
  explain: "nobody",
  manual: "nobody",
  compose: "nobody",
  "ingress password": "nobody",
};

/**
 * Returns a command's scope (`reach`), and the key of `scopes` that matched. `args` are the command's names
 * and flags, such as `image`, `prune`, `--all`.
 */
export function commandScopeOf(args: readonly string[]): {
  readonly reach: CommandScope;
  readonly command: string;
} {
  const fitting = Object.entries(scopes).filter(([entry]) =>
    entry.split(" ").every((word, at) => (word.startsWith("--") ? args.includes(word) : args[at] === word)),
  );
  const [command = "", reach = "fleet"] = fitting.toSorted(([a], [b]) => b.length - a.length)[0] ?? [];
  return { reach, command };
}
