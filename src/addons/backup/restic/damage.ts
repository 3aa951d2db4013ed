/** Finds the signs of damage in the output of restic 0.14 to 0.20. A failed connection is never such a sign. No I/O. */
import * as v from "valibot";
import { formatFailure, type ResticResult } from "./process.ts";

/** The content has arrived, and is not what restic saved. */
const corrupt = String.raw`ciphertext verification failed|(?:wrong|invalid) data returned|returned invalid hash|decompressing blob|invalid blob length`;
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

/** The result of `restic check`. The IDs may be abbreviated. */
export interface Findings {
  /** The packs with wrong content or a wrong size. */
  readonly corruptPacks: readonly string[];
  readonly hasTruncatedPacks: boolean;
  readonly missingPacks: readonly string[];
  readonly isIndexDamaged: boolean;
  /** The unreadable snapshot files. */
  readonly snapshots: readonly string[];
  /** An object is missing, or the index, a snapshot or a directory is unreadable. */
  readonly isBroken: boolean;
  /** Why restic could not read everything that it should have read. */
  readonly failure?: string;
}

const idsOf = (text: string, pattern: string): readonly string[] => [
  ...new Set(
    [...text.matchAll(new RegExp(pattern, "gm"))].flatMap((match) => match.slice(1).find(Boolean) ?? []),
  ),
];

/** Also finds the pack in the error of another command, such as `prune`. */
export function corruptPacksOf(errors: string): readonly string[] {
  return idsOf(
    errors,
    [
      String.raw`^pack (\w+) contains \d+ errors: .*(?:${corrupt}|unexpected pack id|header)`,
      String.raw`^pack (\w+): unexpected file size`,
      String.raw`^Pack ID does not match, want (\w+)`,
      String.raw`^(?!check successful).*decrypting blob <\S+> from (?:pack )?(\w+) failed`,
    ].join("|"),
  );
}

/** Returns true if a command has failed because a snapshot lacks a directory or the content of a file. */
export function isUnreadable(stderr: string): boolean {
  const lacking = String.raw`not found in (?:index|repository)|blob \S+ not found|ReadFull\(<data.*(?:${absent})`;
  return new RegExp(`^(?!pack |check successful|Load\\().*(?:${corrupt}|${lacking})`, "m").test(stderr);
}

/** Returns the abbreviated ID of the corrupt or missing snapshot file at which a command has stopped. */
export function unreadableSnapshotOf({ exitCode, stderr }: ResticResult): string | undefined {
  const pattern = String.raw`failed to load snapshot (\w+): .*(?:${corrupt}|${absent})`;
  return exitCode === 1 ? idsOf(stderr, pattern)[0] : undefined;
}

export function findingsOf(result: ResticResult): Findings {
  // restic also prints the errors that a retry has overcome.
  const stderr = result.exitCode === 0 ? "" : result.stderr;
  const corruptPacks = corruptPacksOf(stderr);
  const hasTruncatedPacks = /^pack \w+: unexpected file size/m.test(stderr);
  const missingPacks = idsOf(stderr, String.raw`^pack (\w+): does not exist`);
  const isIndexDamaged = new RegExp(
    `error loading index .*(?:${corrupt}|${absent})|has different data in indexes`,
  ).test(stderr);
  const snapshots = idsOf(
    stderr,
    String.raw`^(?:error|snapshot error \w+): .*<snapshot/(\w+)>.*(?:${corrupt}|${absent})`,
  );
  const isBroken =
    hasTruncatedPacks || isIndexDamaged || missingPacks.length + snapshots.length > 0 || isUnreadable(stderr);
  const isExplained = isBroken || corruptPacks.length > 0;
  const hasFailed =
    result.exitCode !== 0 &&
    (result.exitCode !== 1 || !isExplained || /download error|failed to download/.test(stderr));
  const findings = { corruptPacks, hasTruncatedPacks, missingPacks, isIndexDamaged, snapshots, isBroken };
  return hasFailed ? { ...findings, failure: formatFailure(result) } : findings;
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
  const unreadable = [...stdout.matchAll(/ \.\.\. which belongs to snapshot (\w+)/g)];
  return [
    ...objects.map((text) => v.parse(matchSchema, text)),
    ...unreadable.map(([, snapshot = ""]) => ({ snapshot })),
  ];
}
