/** The validation of `muster up` flags that a command passes to the agent of another machine. */
import { isAbsolute } from "node:path";
import { errorMessage } from "../../../model/error-message.ts";
import { createRoot, dataDirectoryOf, socketOf } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { declareUp } from "./up-flags.ts";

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
  ...["--partial", "--host", "--context", "--json", "--version"],
];
const pathFlags = ["--data-dir", "--socket", "--config", "--cni-network"];
export const singleMachineFlags = ["--name", "--advertise"];

/** Throws a usage failure that names `command`. */
export function parseUpFlags(words: readonly string[], context: CliContext, command: string): UpFlags {
  const values = new Map<string, string>();
  for (const [at, word] of words.entries()) {
    const [, flag, value = words[at + 1] ?? ""] = /^(--[^=]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (flag !== undefined) values.set(flag, value);
  }
  const reserved = reservedFlags.find((flag) => values.has(flag));
  if (reserved !== undefined)
    throw usageFailure(
      `${command} cannot pass ${reserved} to the agent`,
      `remove ${reserved} from the flags after --; ${command} creates the invite and starts the agent itself`,
    );
  const program = createRoot(context.env).helpOption(false).exitOverride();
  program.configureOutput({ writeOut: () => {}, writeErr: () => {} });
  declareUp(program).command.action(() => {});
  try {
    program.parse(["up", ...words], { from: "user" });
  } catch (error) {
    throw usageFailure(
      `muster up would refuse the flags after --: ${errorMessage(error)
        .replace(/^error: /, "")
        .replaceAll("\n", " ")}`,
      `put the arguments and options of ${command} before --; muster up --help lists the other flags`,
    );
  }
  const relative = pathFlags.find((flag) => !isAbsolute(values.get(flag) ?? "/"));
  if (relative !== undefined) throw usageFailure(`${relative} needs an absolute path on the remote machine`);
  const flags = program.opts();
  return { words, values, dataDirectory: dataDirectoryOf(flags, context), socket: socketOf(flags, context) };
}
