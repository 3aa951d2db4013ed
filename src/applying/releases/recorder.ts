/** Records an apply as one release of each application. The record precedes the writes, so a killed apply can be undone. */
import { Interrupted } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { ApplicationKey } from "../../model/deployment/release.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError, hasUnknownOutcome } from "../../model/problems/problem.ts";
import type { SeveralWrites } from "../batch-writes.ts";
import type { PendingChange, ReleaseOptions, Work } from "../kind.ts";
import { hasDeployments, historyTimeoutMs, withCurrentOutcome } from "./history.ts";
import { combined, updateHistory, updateRelease } from "./stored.ts";
import type { Changes, History, ReleaseKey, StoredRelease } from "./stored.ts";
import { deletesItself } from "../../model/jobs/job.ts";

export class ReleaseRecorder {
  readonly releases: ReleaseKey[] = [];
  readonly warnings: string[] = [];
  readonly #client: MusterClient;
  readonly #options: ReleaseOptions;

  constructor(client: MusterClient, options: ReleaseOptions) {
    this.#client = client;
    this.#options = options;
  }

  /** Call before each attempt to write. Throws only for an atomic release. */
  async begin(works: readonly Work[]): Promise<void> {
    const pending = works.flatMap((work) => work.pending);
    const { isAtomic } = this.#options;

    for (const group of Map.groupBy(
      pending,
      ({ spec }) => `${spec.namespace}/${spec.application}`,
    ).values()) {
      const { namespace, application } = group[0]?.spec ?? {};
      if (namespace === undefined || application === undefined) continue;
      await this.#begin({ namespace, application }, group).catch((error: unknown) => {
        const message = `cannot record the release of ${namespace}/${application}: ${reasonOf(error)}`;
        if (isAtomic !== true)
          return void this.warnings.push(`${message}; this apply cannot be undone as a whole`);
        if (!(error instanceof ProblemError)) throw error;
        const result = hasUnknownOutcome(error) ? "the apply stopped" : "nothing was applied";
        throw new ProblemError({ ...error.problem, message: `${result}: ${message}` });
      });
    }
  }

  async #begin(key: ApplicationKey, pending: readonly PendingChange[]): Promise<void> {
    const { isAtomic, commit, selection } = this.#options;
    const changes = combined(await Promise.all(pending.map((one) => one.read())));
    const client = isAtomic === true ? this.#client : this.#client.withTimeout(historyTimeoutMs);
    const author = this.#options.author ?? (await client.self()).caller;
    const source =
      this.#options.id ??
      Bun.SHA256.hash(JSON.stringify([commit?.id, pending.map(({ spec }) => spec)]), "hex");
    const own = this.releases.find(
      (one) => one.namespace === key.namespace && one.application === key.application,
    );
    let number: number | undefined;
    await updateHistory(client, key, async (stored) => {
      const last = stored.at(-1);
      const extendsSame = this.#options.id !== undefined && isAtomic !== true;
      const continues =
        last !== undefined &&
        (last.number === own?.number ||
          (last.source === source && (extendsSame || (await isUnfinished(client, key, last)))));
      number = undefined;
      if (!continues && changes.deployments.length + changes.objects.length === 0) return stored;
      const next = continues
        ? withMoreChanges(stored, changes)
        : withRelease(await earlierReleases(client, key, stored, changes), {
            ...changes,
            source,
            selection,
            author,
            commit,
            isAtomic,
          });
      number = next.at(-1)?.number;
      return next;
    });
    if (number !== undefined && number !== own?.number) this.releases.push({ ...key, number });
  }

  /** Records the versions that the writes have declared. A release that was cut off stays incomplete. */
  async finish({ writes, refusals, isCutOff }: SeveralWrites): Promise<void> {
    for (const key of isCutOff ? [] : this.releases) {
      const own = writes
        .filter((one) => one.kind === "deployment")
        .filter((one) => one.key.namespace === key.namespace);
      const hashes = new Map(own.map(({ key: { name }, response }) => [name, response.templateHash]));
      await updateRelease(this.#client.withTimeout(historyTimeoutMs), key, (release) => ({
        deployments: release.deployments.map((one) => ({
          ...one,
          templateHash: hashes.get(one.name) ?? one.templateHash,
          ...(own.some(({ key: { name }, job }) => deletesItself(job) && name === one.name) && {
            expires: true,
          }),
        })),
        outcome: refusals.length === 0 ? "in-progress" : "failed",
        cause: refusals.length === 0 ? undefined : "a change was refused",
      })).catch((error: unknown) => {
        this.warnings.push(
          `release ${key.number} of ${key.application} stays listed as incomplete: ${reasonOf(error)}`,
        );
      });
    }
  }
}

/** An atomic release may have succeeded after its command was killed. A later failure must not undo it. */
async function isUnfinished(
  client: MusterClient,
  key: ApplicationKey,
  last: StoredRelease,
): Promise<boolean> {
  if (last.isAtomic !== true) return last.outcome === "incomplete";
  const [{ outcome } = last] = await withCurrentOutcome(client, key, [last]);
  return outcome !== "succeeded" && outcome !== "replaced";
}

/** A deleted application starts a new history. An application without a history gets an entry to return to. */
async function earlierReleases(
  client: MusterClient,
  key: ApplicationKey,
  stored: History,
  changes: Changes,
): Promise<History> {
  const exists = [...changes.deployments, ...changes.objects].some(({ before }) => before !== undefined);
  // A concurrent installation may not have created its first deployment yet.
  if (!exists && stored.at(-1)?.outcome !== "incomplete" && !(await hasDeployments(client, key))) return [];
  if (stored.length > 0) return withCurrentOutcome(client, key, stored, { isFinal: true });
  return [{ number: 1, atMs: Date.now(), outcome: "succeeded", deployments: [], objects: [] }];
}

export function withRelease(
  history: History,
  release: Omit<StoredRelease, "number" | "atMs" | "outcome">,
): History {
  return [
    ...history.map((one): StoredRelease =>
      one.outcome === "in-progress" ? { ...one, outcome: "replaced" } : one,
    ),
    { ...release, number: (history.at(-1)?.number ?? 0) + 1, atMs: Date.now(), outcome: "incomplete" },
  ];
}

/** Adds changes to the last release. */
export function withMoreChanges(history: History, changes: Changes): History {
  const last = history.at(-1);
  return last === undefined ? history : history.with(-1, { ...last, ...combined([last, changes]) });
}

function reasonOf(error: unknown): string {
  return error instanceof Interrupted ? "the fleet did not respond in time" : errorMessage(error);
}
