/** Finds the default Compose files when none is given. */
import { dirname, join, relative, resolve } from "node:path";
import { envOfFiles } from "./env-files.ts";
import { Report } from "./report.ts";
import type { ComposeHost } from "./compose-host.ts";

export const composeNames = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
export const overrideNames = [
  ...["compose.override.yml", "compose.override.yaml"],
  ...["docker-compose.override.yml", "docker-compose.override.yaml"],
];

/**
 * Returns the files in `COMPOSE_FILE`, or else those with default names in the working directory or its
 * nearest ancestor that has one.
 */
export function findFiles(host: ComposeHost, { searchesParents = true } = {}): readonly string[] {
  const { env, folder } = host;
  // Errors in `.env` are reported later, when the project is read.
  const dotEnv = envOfFiles([{ path: resolve(folder, ".env"), isRequired: false }], {
    lookup: (name) => env[name],
    host,
    report: new Report(),
  });
  const variable = (name: string): string => env[name] ?? dotEnv.get(name) ?? "";
  const named = variable("COMPOSE_FILE");
  if (named !== "")
    return named.split(variable("COMPOSE_PATH_SEPARATOR") || ":").filter((name) => name !== "");
  for (let at = folder; ; at = dirname(at)) {
    const firstOf = (some: readonly string[]): readonly string[] =>
      some
        .map((name) => join(at, name))
        .filter((path) => host.stat(path)?.isFile === true)
        .slice(0, 1);
    const found = firstOf(composeNames);
    if (found.length > 0) return [...found, ...firstOf(overrideNames)].map((path) => relative(folder, path));
    if (!searchesParents || dirname(at) === at) return [];
  }
}
