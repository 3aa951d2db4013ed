/** The document that holds an application's latest releases. Every write is a compare-and-set. */
import * as v from "valibot";
import type { MusterClient } from "../../client/muster-client.ts";
import { releaseOutcomes, releasesPrefix, type ApplicationKey } from "../../model/deployment/release.ts";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { baseHash } from "../../model/deployment/spec-version.ts";
import { pinOrigins } from "../../model/images/pin.ts";
import { isMap } from "../../model/is-map.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { retryOnConflict } from "../../client/documents-client.ts";

const releasesMax = 10;
/** Older releases are dropped to stay below this size. */
const historyBytesMax = 512 * 1024;
/** The names of changed fields have their own limit, so that they never displace a release that an undo needs. */
const fieldBytesMax = 128 * 1024;
const attemptsMax = 8;

const text = v.optional(v.string());
const flag = v.optional(v.boolean());
const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
/** The paths of changed fields, without values. Absent if they are unknown. */
const fields = v.optional(v.array(v.string()));
const pin = v.looseObject({ image: v.string(), digest: v.string(), origin: v.picklist(pinOrigins) });

/** The agent validates `settings` and the templates when an undo declares them. */
const beforeSchema = v.object({
  templateHash: v.string(),
  pins: v.array(pin),
  runsOnce: v.boolean(),
  /** How each volume was stored. */
  volumes: v.record(v.string(), v.string()),
  /** The changed fields outside the template. Null stands for an absent field. */
  settings: v.record(v.string(), v.unknown()),
  /** The parts of the template that changed without a new version. */
  unhashed: v.optional(v.custom<Pick<ReplicaTemplate, "document" | "ownConfigs" | "configSets">>(isMap)),
  /** The template of a pruned deployment, whose versions are deleted with it. */
  pruned: v.optional(v.custom<ReplicaTemplate>(isMap)),
});

/** Viewers get no `before`, and deployers a masked one (server/permissions/masks.ts). Otherwise, none means "created". */
const releaseSchema = v.object({
  number: count,
  atMs: count,
  /** Identifies the applied files, so that a repeated apply can continue the release. */
  source: text,
  /** The variables that select the Compose files of the apply, unless those were the default ones. */
  selection: v.optional(v.object({ COMPOSE_FILE: text, COMPOSE_ENV_FILES: text })),
  author: text,
  commit: v.optional(v.object({ id: v.string(), subject: text, isDirty: flag })),
  outcome: v.picklist(releaseOutcomes),
  cause: text,
  undoTo: v.optional(count),
  isAtomic: flag,
  /** The release failed because a new version could not start, as for a missing image. */
  cannotStart: flag,
  /** An editor has written the document since this release, and so may have altered the entry. */
  byEditor: flag,
  deployments: v.array(
    v.object({
      name: v.string(),
      templateHash: text,
      isCreated: flag,
      isPruned: flag,
      isNewVersion: flag,
      fields,
      expires: flag,
      before: v.optional(beforeSchema),
    }),
  ),
  /**
   * Kubernetes objects. The content of a Secret or of a very large object is not stored. `fields` is in `before`,
   * because viewers may not read objects.
   */
  objects: v.array(
    v.object({
      name: v.string(),
      isCreated: flag,
      isPruned: flag,
      before: v.optional(
        v.object({
          content: text,
          application: text,
          alias: text,
          byEditor: v.optional(v.literal(true)),
          fields,
        }),
      ),
    }),
  ),
});
const historySchema = v.pipe(v.string(), v.parseJson(), v.object({ releases: v.array(releaseSchema) }));

export type Before = v.InferOutput<typeof beforeSchema>;
export type StoredRelease = v.InferOutput<typeof releaseSchema>;
export type ChangedDeployment = StoredRelease["deployments"][number];
export type ChangedObject = StoredRelease["objects"][number];
export type History = readonly StoredRelease[];

export interface ReleaseKey extends ApplicationKey {
  readonly number: number;
}

export async function readHistory(client: MusterClient, { namespace, application }: ApplicationKey) {
  const key = { namespace, name: releasesPrefix + application };
  const document = await client.documents.get(key);
  const parsed = v.safeParse(historySchema, document?.content ?? '{"releases":[]}');
  if (!parsed.success)
    throw new ProblemError({
      code: "conflict",
      message: `the release history of ${namespace}/${application} is not valid`,
      next: `muster document rm ${key.name} -n ${namespace} removes it, and the next apply starts a new one`,
    });
  const history: History = parsed.output.releases.map((one) =>
    document?.byEditor === true ? { ...one, byEditor: true } : one,
  );
  return { key, history, etag: document?.etag, document };
}

/** Calls `change` again after a concurrent write. Returns the new history. */
export async function updateHistory(
  client: MusterClient,
  application: ApplicationKey,
  change: (history: History) => History | Promise<History>,
): Promise<History> {
  return retryOnConflict(attemptsMax, async () => {
    const { key, history, etag } = await readHistory(client, application);
    const releases = withinFieldLimit(trimmed(await change(history)));
    if (Bun.deepEquals(releases, history)) return history;
    const condition = { ifMatch: etag, createOnly: etag === undefined };
    await client.documents.put({ ...key, content: JSON.stringify({ releases }) }, condition);
    return releases;
  });
}

/** Returns the number of the first undo that went back past a release. */
export function undoneBy(history: History, release: { readonly number: number }): number | undefined {
  return history.find(({ number, undoTo = Infinity }) => number > release.number && undoTo < release.number)
    ?.number;
}

/**
 * Returns the last earlier release that ran and was not undone, or else the last that did not fail. After an undo,
 * returns that undo's target.
 */
export function defaultTarget(history: History): number {
  const { number = 1, undoTo } = history.at(-1) ?? {};
  const candidates = history
    .slice(0, -1)
    .filter(
      (one) =>
        one.outcome !== "failed" && one.outcome !== "incomplete" && undoneBy(history, one) === undefined,
    );
  const failed = history.filter(({ outcome }) => outcome === "failed").map((one) => one.number);
  // An undo counts even if its rollout did not end, because its content has run before.
  const good = candidates.findLast(
    (one) => one.outcome === "succeeded" || (one.undoTo !== undefined && !failed.includes(one.undoTo)),
  );
  return undoTo ?? (good ?? candidates.at(-1))?.number ?? number - 1;
}

/** Drops the oldest releases. If the oldest is the target of an undo, merges the two that follow it instead. */
function trimmed(history: History): History {
  const [first, second, third, ...rest] = history;
  const isTooLarge = bytesOf(history.map(withoutFields)) > historyBytesMax;
  if (first === undefined || second === undefined || (history.length <= releasesMax && !isTooLarge))
    return history;
  if (first.number < defaultTarget(history)) return trimmed(history.slice(1));
  if (third === undefined || rest.length < 2)
    return history.at(-1)?.undoTo === undefined ? history.slice(-1) : history;
  return trimmed([
    first,
    { ...third, ...combined([second, third]), byEditor: second.byEditor ?? third.byEditor },
    ...rest,
  ]);
}

/** Drops the names of changed fields from the oldest releases, until the remaining names fit. */
function withinFieldLimit(history: History): History {
  let bytes = 0;
  return history
    .toReversed()
    .map((one) => {
      const bare = withoutFields(one);
      bytes += bytesOf(one) - bytesOf(bare);
      return bytes > fieldBytesMax ? bare : one;
    })
    .toReversed();
}

function withoutFields(release: StoredRelease): StoredRelease {
  return {
    ...release,
    deployments: release.deployments.map((one) => ({ ...one, fields: undefined })),
    objects: release.objects.map((one) => ({
      ...one,
      before: one.before && { ...one.before, fields: undefined },
    })),
  };
}

function bytesOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value));
}

export async function updateRelease(
  client: MusterClient,
  key: ReleaseKey,
  change: (release: StoredRelease) => Partial<StoredRelease>,
): Promise<void> {
  await updateHistory(client, key, (history) =>
    history.map((one) => (one.number === key.number ? { ...one, ...change(one) } : one)),
  );
}

export type Changes = Pick<StoredRelease, "deployments" | "objects">;

/** Combines consecutive changes. The result has the earliest `before` of each deployment, field and object. */
export function combined(all: readonly Changes[]): Changes {
  const deployments = new Map<string, ChangedDeployment>();
  for (const later of all.flatMap((one) => one.deployments)) {
    const earlier = deployments.get(later.name) ?? later;
    const { before } = earlier;
    const isSameTemplate =
      baseHash(later.before?.templateHash ?? "") === baseHash(before?.templateHash ?? "");
    const settings = { ...later.before?.settings, ...before?.settings };
    deployments.set(later.name, {
      ...later,
      isCreated: earlier.isCreated,
      isNewVersion: earlier.isNewVersion ?? later.isNewVersion,
      fields: mergedFields([earlier, later]),
      before: before && { ...(isSameTemplate && later.before), ...before, settings },
    });
  }
  const objects = Map.groupBy(
    all.flatMap((one) => one.objects),
    ({ name }) => name,
  );
  return {
    deployments: [...deployments.values()],
    objects: [...objects.values()].flatMap((same) =>
      same.slice(0, 1).map((first) => ({
        ...first,
        isPruned: same.at(-1)?.isPruned,
        before: first.before && { ...first.before, fields: mergedFields(same.map(({ before }) => before)) },
      })),
    ),
  };
}

export function mergedFields(
  all: readonly ({ readonly fields?: readonly string[] | undefined } | undefined)[],
): string[] | undefined {
  const paths = [...new Set(all.flatMap((one) => one?.fields ?? []))];
  return paths.length === 0 ? undefined : paths;
}
