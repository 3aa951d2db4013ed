/** How a shipped program's parameters get from `muster add` into its replica, and back out of its declaration. */
import type { Instance, Values } from "../../addons/shipped.ts";

/** Replicas of every release have these words in their stored commands. */
export const launchWord = "internal-program";

/** Has a file for each secret parameter, by its name. */
export const secretsFolder = "/run/secrets";

export interface Launch {
  readonly program: string;
  readonly self: Instance;
  /** As they were given: without defaults and secrets. */
  readonly given: Values;
}

export function launchCommand({ program, self, given }: Launch): readonly string[] {
  const pairs = Object.entries(given).map(([name, value]) => `${name}=${value}`);
  return [launchWord, program, `${self.namespace}/${self.name}`, ...pairs.toSorted()];
}

/** Undefined for any other command. */
export function launchIn(command: readonly string[]): Launch | undefined {
  const [word, program, deployment = "", ...pairs] = command;
  const [namespace, name] = deployment.split("/");
  if (word !== launchWord || program === undefined || !namespace || !name) return undefined;
  const given = Object.fromEntries(pairs.map((pair) => pairIn(pair) ?? [pair, ""]));
  return { program, self: { namespace, name }, given };
}

export function pairIn(word: string): readonly [name: string, value: string] | undefined {
  const at = word.indexOf("=");
  return at < 1 ? undefined : [word.slice(0, at), word.slice(at + 1)];
}
