/**
 * Measures how many third-party Kubernetes files `muster plan` reads: `bun bench/kubernetes-files.ts FOLDER`.
 *
 * Each file is planned alone, against an empty in-memory fleet. Files below a folder `charts` count as
 * rendered charts. A folder `kubectl` is skipped, because it holds that program's test data.
 */
import { join, resolve } from "node:path";
import { Glob } from "bun";
import { readDeclarations } from "../src/applying/files.ts";
import { plan } from "../src/applying/plan.ts";
import { MusterClient } from "../src/client/muster-client.ts";
import { errorMessage } from "../src/model/error-message.ts";
import { ProblemError } from "../src/model/problems/problem.ts";
import { createMemoryNode } from "../test/memory-node.ts";

const [folder] = process.argv.slice(2);
if (folder === undefined) throw new Error("name a folder: bun bench/kubernetes-files.ts FOLDER");

interface Refusal {
  readonly place: string;
  readonly cause: string;
}

function refusalOf(path: string, error: unknown): Refusal {
  const [first] = error instanceof ProblemError ? (error.problem.places ?? []) : [];
  return first === undefined
    ? { place: path, cause: errorMessage(error) }
    : { place: `${path}:${first.line} ${first.path ?? ""}`, cause: first.message };
}

const paths = [...new Glob("**/*.{yaml,yml,json}").scanSync({ cwd: folder })]
  .filter((path) => !path.startsWith("kubectl/"))
  .toSorted();
const refusals = new Map<string, Refusal>();
const node = await createMemoryNode();
try {
  const client = new MusterClient(node.socketPath);
  for (const path of paths) {
    const errors = await readDeclarations([path], { folder, signal: new AbortController().signal })
      .then(async (declared) => (await plan(client, declared, { acceptsMissingImages: true })).refusals)
      .catch((error: unknown) => [error]);
    if (errors.length > 0) refusals.set(path, refusalOf(path, errors[0]));
  }
} finally {
  await node.close();
}

const causes = [...Map.groupBy(refusals.values(), ({ cause }) => cause)];
for (const [cause, all] of causes.toSorted(([, a], [, b]) => b.length - a.length))
  console.log([`${all.length}: ${cause}`, ...all.map(({ place }) => place)].join("\n    "));
const groups = Map.groupBy(paths, (path) =>
  join(resolve(folder), path).includes("/charts/") ? "charts" : "files",
);
for (const [group, all] of groups) {
  const read = all.filter((path) => !refusals.has(path)).length;
  console.log(`${group}: ${read} of ${all.length} are read (${((100 * read) / all.length).toFixed(1)} %)`);
}
