/**
 * The published scenarios of etcd-io/raft, an independent specification of correct Raft behaviour. They are
 * not part of this repository. If they exist in `shared/data/etcd-raft` next to the clone, our Raft is tested
 * against them.
 */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { parseTranscript, type TranscriptCase } from "../../src/core/consensus/testing/transcript.ts";

const published = join(import.meta.dir, "../../../shared/data/etcd-raft");

export const publishedScenarios = join(published, "interaction");

export interface TranscriptFile {
  readonly name: string;
  readonly cases: readonly TranscriptCase[];
}

/**
 * Reads a folder of the published files. Returns nothing if they are missing, even if `CI` is set, because
 * our own transcripts cover the same cases.
 */
export async function readEtcdFolder(folder: string): Promise<readonly TranscriptFile[]> {
  if (existsSync(published)) return readTranscripts(join(published, folder));
  console.warn(
    `left out: the ${folder} scenarios of etcd-io/raft, which are not in shared/data/etcd-raft beside the clone`,
  );
  return [];
}

/** Returns all transcripts of a directory, sorted by name. */
export async function readTranscripts(directory: string): Promise<readonly TranscriptFile[]> {
  const names = (await readdir(directory)).filter((name) => name.endsWith(".txt")).sort();
  const read = async (name: string): Promise<TranscriptFile> => {
    const text = await Bun.file(join(directory, name)).text();
    return { name, cases: parseTranscript(text) };
  };
  return Promise.all(names.map(read));
}
