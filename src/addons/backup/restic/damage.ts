/** Finds the signs of damage in the output of restic 0.14 to 0.19. A failed connection is never such a sign. No I/O. */
import * as v from "valibot";

/** The content has arrived, and is not what restic saved. */
const corrupt = String.raw`ciphertext verification failed|(?:wrong|invalid) data returned|decompressing blob|invalid blob length`;
/** The server has answered that it lacks the file, or a part of it. */
const absent = String.raw`does not exist|no such file or directory|Object Not Found|NoSuchKey|BlobNotFound|\b404\b|file is too short|range is not satisfiable|InvalidRange|\b416\b`;

/** The first words of restic's errors from the repository, which set them apart from those of the target's disk. */
const loadError = String.raw`(?:decrypting blob|decompressing blob|read blob|loading (?:blob )?<?\w+|ciphertext|StreamPack|ReadFull\(<data|id [\da-f]+ not found in repository)`;
const damagedFile = new RegExp(
  String.raw`^ignoring error for (/(?:(?!\nignoring error for )[^])*?): (?=${loadError})[^\n]*(?:${corrupt}|${absent}|not found in repository)`,
  "gm",
);

/** Returns the paths that `restic restore` could not read from the repository. */
export function damagedPathsOf(stderr: string): readonly string[] {
  return [...new Set([...stderr.matchAll(damagedFile)].map(([, path = ""]) => path))];
}

/** Returns true if `restic restore` has stopped because the index lacks the content of a file. */
export function lacksBlob(stderr: string): boolean {
  return /^(Fatal: )?Unknown blob/m.test(stderr);
}

/** Returns the blobs that, according to `restic check`, files need and the index lacks. */
export function missingBlobsOf(stderr: string): readonly string[] {
  const matches = stderr.matchAll(/ blob ([\da-f]{64}) not found in index$/gm);
  return [...new Set([...matches].map(([, id = ""]) => id))];
}

export interface Match {
  readonly snapshot: string;
  /** Undefined for a directory that restic cannot load. */
  readonly path?: string;
}

const matchSchema = v.pipe(v.string(), v.parseJson(), v.object({ snapshot: v.string(), path: v.string() }));

/** Reads the output of `restic find --json`, which reports unreadable directories as text amid the JSON. */
export function matchesOf(stdout: string): readonly Match[] {
  const objects = stdout.match(/\{"object_type":(?:"(?:[^"\\]|\\.)*"|[^"}])*\}/g) ?? [];
  const unreadable = [...stdout.matchAll(/^ \.\.\. which belongs to snapshot (\w+)/gm)];
  return [
    ...objects.map((text) => v.parse(matchSchema, text)),
    ...unreadable.map(([, snapshot = ""]) => ({ snapshot })),
  ];
}
