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

/** If a name occurs twice, this release reads the first value, and 0.4.0 reads the last, which is from `earlier`. */
export function launchCommand({ program, self, given }: Launch, earlier: Values = {}): readonly string[] {
  const pairsOf = (values: Values) => Object.entries(values).map(([name, value]) => `${name}=${value}`);
  const deployment = `${self.namespace}/${self.name}`;
  return [launchSubcommand, program, deployment, ...pairsOf(given).toSorted(), ...pairsOf(earlier)];
}

/** Parses the container command of an add-on. Returns undefined for any other command. */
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
