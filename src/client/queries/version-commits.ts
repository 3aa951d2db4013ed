/** The Git commit from which the GitOps add-on applied each version. The add-on's store keeps the list. */
import * as v from "valibot";
import { baseHash } from "../../model/deployment/spec-version.ts";
import { valueBytesMax, type StoreKey } from "../../model/storage/store.ts";
import type { MusterClient } from "../muster-client.ts";

const commitsKey = "commits";
/** Enough for a deployment's current version, its earlier versions and a held update. */
const perDeploymentMax = 12;
const subjectLengthMax = 72;

const commitSchema = v.object({
  name: v.string(),
  templateHash: v.string(),
  id: v.string(),
  subject: v.string(),
});
export type VersionCommit = v.InferOutput<typeof commitSchema>;

/** Returns the list, newest first. An invalid value counts as empty. */
export async function readCommits(
  client: MusterClient,
  store: StoreKey,
  stale: boolean,
): Promise<readonly VersionCommit[]> {
  const text = new TextDecoder().decode((await client.stores.get(store, commitsKey, { stale }))?.bytes);
  const read = v.safeParse(v.pipe(v.string(), v.parseJson(), v.array(commitSchema)), text);
  return read.success ? read.output : [];
}

/** Finds a deployment's template. A restart or a new value of a secret keeps the template, and so the commit. */
export function findTemplate<Entry extends Pick<VersionCommit, "name" | "templateHash">>(
  entries: readonly Entry[],
  name: string,
  templateHash: string,
): Entry | undefined {
  return entries.find((one) => one.name === name && baseHash(one.templateHash) === baseHash(templateHash));
}

/** Adds entries, and drops the oldest ones that exceed the limits. */
export async function recordCommits(
  client: MusterClient,
  store: StoreKey,
  added: readonly VersionCommit[],
): Promise<void> {
  if (added.length === 0) return;
  const kept: VersionCommit[] = [];
  let bytes = "[]".length;
  for (const one of [...added, ...(await readCommits(client, store, false))]) {
    const newer = kept.filter(({ name }) => name === one.name);
    if (newer.length >= perDeploymentMax || findTemplate(newer, one.name, one.templateHash) !== undefined)
      continue;
    const entry = { ...one, subject: one.subject.slice(0, subjectLengthMax) };
    bytes += Buffer.byteLength(`${JSON.stringify(entry)},`);
    if (bytes > valueBytesMax) break;
    kept.push(entry);
  }
  await client.stores.put(store, commitsKey, JSON.stringify(kept));
}
