/** What each command is about, and so what it does with other machines. A command that is not listed is about the fleet. */

export type Reach =
  /** Any machine gives the same answer. */
  | "fleet"
  /** The machine that answers: the command says which one that is. */
  | "machine"
  /** The same, and it destroys something there: the machine has to be named. */
  | "named-machine"
  /** The files, processes or kernel of the computer that runs it. */
  | "here"
  /** It asks no agent, or only those of a lab. */
  | "nobody";

/** By the first words of a command, or by those with a flag; the longest entry holds. */
const reaches: Readonly<Record<string, Reach>> = {
  status: "machine",
  doctor: "machine",
  image: "machine",
  "promises --node": "machine",
  "net --node": "machine",
  "invite --once": "machine",
  down: "named-machine",
  "image rm": "named-machine",
  "image prune": "named-machine",
  "volume rm": "named-machine",
  up: "here",
  install: "here",
  uninstall: "here",
  "down --forget": "here",
  "down --at-shutdown": "here",
  lab: "nobody",
  chaos: "nobody",
  context: "nobody",
  explain: "nobody",
  compose: "nobody",
  "ingress password": "nobody",
};

/** `words` are the command's names and its flags, such as `image`, `prune`, `--all`. */
export function reachOf(words: readonly string[]): { readonly reach: Reach; readonly command: string } {
  const fitting = Object.entries(reaches).filter(([entry]) =>
    entry.split(" ").every((word, at) => (word.startsWith("--") ? words.includes(word) : words[at] === word)),
  );
  const [command = "", reach = "fleet"] = fitting.toSorted(([a], [b]) => b.length - a.length)[0] ?? [];
  return { reach, command };
}
