/**
 * The Compose files that an apply has named. A release records them, so that a one-off run does not take the folder's
 * default files for an edit: those may have the settings of another environment.
 */
import { basename } from "node:path";
import { defaultComposeFiles } from "../../../applying/files.ts";
import { historyTimeoutMs } from "../../../applying/releases/history.ts";
import { readHistory, type StoredRelease } from "../../../applying/releases/stored.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { shellWord } from "../../../format/shell-quote.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { ignoreRefusal, ProblemError } from "../../../model/problems/problem.ts";
import type { CliContext } from "../../terminal/console.ts";
import type { FileFlags } from "./file-flags.ts";

export function selectionOf({ file, envFile }: FileFlags, { env }: CliContext): StoredRelease["selection"] {
  const COMPOSE_FILE = file.join(":") || env["COMPOSE_FILE"] || undefined;
  const COMPOSE_ENV_FILES = envFile.join() || env["COMPOSE_ENV_FILES"] || undefined;
  return (COMPOSE_FILE ?? COMPOSE_ENV_FILES) === undefined ? undefined : { COMPOSE_FILE, COMPOSE_ENV_FILES };
}

/** Throws ProblemError if the last apply has read other files than the default ones, and the user has chosen none. */
export async function refuseOtherSelection(
  { env, console }: CliContext,
  client: MusterClient,
  spec: DeploymentSpec,
): Promise<void> {
  const { namespace, application = "" } = spec;
  const read = await readHistory(client.withTimeout(historyTimeoutMs), { namespace, application }).catch(
    ignoreRefusal,
  );
  const { selection = {} } = read?.history.findLast(({ undoTo }) => undoTo === undefined) ?? {};
  const namesOf = (paths: readonly string[]): string => paths.map((path) => basename(path)).join();
  const defaults = {
    COMPOSE_FILE: defaultComposeFiles({ env, signal: console.interrupted }),
    COMPOSE_ENV_FILES: [".env"],
  };
  const needed = (["COMPOSE_FILE", "COMPOSE_ENV_FILES"] as const).flatMap((name) => {
    const value = selection[name];
    if (value === undefined || env[name] || namesOf(value.split(/[:,]/)) === namesOf(defaults[name]))
      return [];
    return `${name}=${shellWord(value)}`;
  });
  if (needed.length === 0) return;
  throw new ProblemError({
    code: "conflict",
    message: `${deploymentName(spec)} belongs to the Compose project in this folder, but was applied with other files than the default ones`,
    next: `set ${needed.join(" ")} to use those files; for the deployed version, run the command outside this folder`,
  });
}
