/**
 * Builds and parses the container command of an add-on. The command carries the parameters of `muster add` to
 * the replica. A later `muster add` parses it from the stored spec to recover those parameters.
 */
import type { Addon, Instance, Values } from "../../addons/addon.ts";

/** First argument of the command. Stored specs of every release contain it, so it must not change. */
export const launchSubcommand = "internal-program";

/** Directory with one file per secret parameter, named after the parameter. */
export const secretsFolder = "/run/secrets";

export interface Launch {
  readonly program: string;
  readonly self: Instance;
  /** The parameters that the user gave, without defaults and secrets. */
  readonly given: Values;
}

export function launchCommand({ program, self, given }: Launch): readonly string[] {
  const pairs = Object.entries(given).map(([name, value]) => `${name}=${value}`);
  return [launchSubcommand, program, `${self.namespace}/${self.name}`, ...pairs.toSorted()];
}

/**
 * Parses the container command of an add-on. Returns undefined for any other command. A stored command of the backup
 * add-on can end with a second `keep`, so the first value of a name counts.
 */
export function parseLaunchCommand(command: readonly string[]): Launch | undefined {
  const [argument, program, deployment = "", ...pairs] = command;
  const [namespace, name] = deployment.split("/");
  if (argument !== launchSubcommand || program === undefined || !namespace || !name) return undefined;
  const given = Object.fromEntries(pairs.toReversed().map((pair) => parseKeyValue(pair) ?? [pair, ""]));
  return { program, self: { namespace, name }, given };
}

export function parseKeyValue(argument: string): readonly [name: string, value: string] | undefined {
  const at = argument.indexOf("=");
  return at < 1 ? undefined : [argument.slice(0, at), argument.slice(at + 1)];
}

export function defaultsOf({ parameters }: Addon): Values {
  return Object.fromEntries(
    parameters.flatMap((one) => (one.default === undefined ? [] : [[one.name, one.default]])),
  );
}
