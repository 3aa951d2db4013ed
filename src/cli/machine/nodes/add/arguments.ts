/** The arguments of `node add`: ssh hosts, followed by flags for `muster up`. */
import { isIPv6 } from "node:net";
import { isAbsolute } from "node:path";
import { parseHost, type Host } from "../../../../client/ssh/host.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { createRoot, dataDirectoryOf, socketOf } from "../../../root.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { usageFailure } from "../../../terminal/failure.ts";
import { registerUp } from "../../agent/up.ts";

/** The user's flags for `muster up`. All paths are on the remote machine. */
export interface UpFlags {
  readonly words: readonly string[];
  /** The last value of each given flag, by its long name. */
  readonly values: ReadonlyMap<string, string>;
  readonly dataDirectory: string;
  readonly socket: string;
}

const reservedFlags = [
  ...["--invite", "--invite-file", "--detach", "--show-config", "--restore", "--passphrase-file"],
  ...["--host", "--context", "--json", "--version"],
];
const pathFlags = ["--data-dir", "--socket", "--config", "--cni-network"];
const singleMachineFlags = ["--name", "--advertise"];

/** Validates the arguments without contacting a machine. Throws a usage failure. */
export function parseArguments(
  words: readonly string[],
  context: CliContext,
): { readonly hosts: readonly Host[]; readonly up: UpFlags } {
  // Commander drops the `--`, but no host starts with a hyphen.
  const firstFlag = words.findIndex((word) => word.startsWith("-"));
  const hosts = words.slice(0, firstFlag < 0 ? words.length : firstFlag).map(parseDestination);
  if (hosts.length === 0)
    throw usageFailure(
      "no host was given",
      "put the hosts before --, as in: muster node add root@n2 -- --zone a",
    );
  const up = parseUpFlags(words.slice(hosts.length), { ...context, env: {} });
  const single = singleMachineFlags.find((flag) => up.values.has(flag));
  if (single !== undefined && hosts.length > 1)
    throw usageFailure(`several machines cannot share one ${single}`, "add the machines one at a time");
  return { hosts, up };
}

function parseDestination(text: string): Host {
  const bare = text.trim().replace(/^ssh:\/\//i, "");
  if (/\/./.test(bare))
    throw usageFailure(
      "a host must have the form [USER@]HOST[:PORT], without a path or a scheme other than ssh://",
    );
  const user = bare.slice(0, bare.lastIndexOf("@") + 1);
  const machine = bare.slice(user.length).replace(/\/$/, "");
  const host = parseHost(`ssh://${user}${isIPv6(machine) ? `[${machine}]` : machine}`);
  if (!host.ok) throw usageFailure(host.error);
  return host.value;
}

function parseUpFlags(words: readonly string[], context: CliContext): UpFlags {
  const values = new Map<string, string>();
  for (const [at, word] of words.entries()) {
    const [, flag, value = words[at + 1] ?? ""] = /^(--[^=]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (flag !== undefined) values.set(flag, value);
  }
  const reserved = reservedFlags.find((flag) => values.has(flag));
  if (reserved !== undefined)
    throw usageFailure(
      `node add cannot pass ${reserved} to the agent`,
      `remove ${reserved} from the flags after --; node add creates the invite and starts the agent itself`,
    );
  const program = createRoot(context.env).helpOption(false).exitOverride();
  program.configureOutput({ writeOut: () => {}, writeErr: () => {} });
  registerUp(program, context);
  // Only parse the flags. The real action would read the settings of this computer.
  program.commands[0]?.action(() => {});
  try {
    program.parse(["up", ...words], { from: "user" });
  } catch (error) {
    throw usageFailure(
      `muster up would refuse the flags after --: ${errorMessage(error)
        .replace(/^error: /, "")
        .replaceAll("\n", " ")}`,
      "put the hosts and the options of node add before --; muster up --help lists the other flags",
    );
  }
  const relative = pathFlags.find((flag) => !isAbsolute(values.get(flag) ?? "/"));
  if (relative !== undefined) throw usageFailure(`${relative} needs an absolute path on the remote machine`);
  const flags = program.opts();
  return { words, values, dataDirectory: dataDirectoryOf(flags, context), socket: socketOf(flags, context) };
}
