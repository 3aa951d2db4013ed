/**
 * Recreation of the deployments, stores, documents, grants and quotas of a fleet that is restored from a backup.
 * Deployments are created concurrently, so that they share disk commits.
 */
import type { AccessView } from "../../model/permissions/access.ts";
import type { Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import type { NamedQuota } from "../../model/quota/quota.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { deleteRestored, type Restored, type SavedDeployment } from "../identity/pending-restore.ts";
import type { SavedStore } from "../../model/storage/store.ts";
import type { SavedDocument } from "../../model/storage/document.ts";

const concurrency = 32;
/**
 * How long a refused creation is retried. After an interrupted restore, the agent refuses creations while it
 * searches for the fleet's other nodes, so the timeout is longer than that search.
 */
const retryTimeoutMs = 15_000;
const retryIntervalMs = 200;

export interface RestoringPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Resolves to undefined if the fleet already has the deployment. */
  readonly restore: (one: SavedDeployment) => Promise<Outcome<unknown, Problem> | undefined>;
  /** Does nothing if the fleet already has the store. */
  readonly stores: { restore(one: SavedStore): Promise<Outcome<unknown, Problem>> };
  readonly documents: { restore(one: SavedDocument): Promise<Outcome<unknown, Problem>> };
  readonly access: { restore(saved: AccessView): Promise<void> };
  readonly quotas: {
    restore(saved: readonly NamedQuota[], createdNamespaces: ReadonlySet<string>): Promise<void>;
  };
  /** Adds addresses at which to search for the fleet's machines. The addresses persist across restarts. */
  readonly addSearchAddresses: (addresses: readonly string[]) => Promise<void>;
}

/**
 * Rejects with ProblemError if a deployment is still refused after all retries. The next agent start resumes
 * the restore.
 */
export async function restoreFleet(
  ports: RestoringPorts,
  { deployments, missing, addresses, people: users, quotas, stores = [], documents = [] }: Restored,
  dataDirectory: string,
): Promise<void> {
  // CSI drivers come last, because a replica that mounted before its volume's record was restored could get
  // an empty volume, or a second attachment.
  const drivers = deployments.filter(({ spec }) => spec.template.csi !== undefined);
  const others = deployments.filter((one) => !drivers.includes(one));
  const namespaces = new Set(others.map(({ spec }) => spec.namespace));
  await restoreCohorts(
    ports,
    others,
    stores.filter(({ namespace }) => namespaces.has(namespace)),
  );
  await restoreCohorts(
    ports,
    drivers,
    stores.filter(({ namespace }) => !namespaces.has(namespace)),
  );
  await restoreEach(ports.clock, documents, (one) => ports.documents.restore(one));
  if (users !== undefined) await ports.access.restore(users);
  if (quotas !== undefined)
    await ports.quotas.restore(quotas, new Set(deployments.map(({ spec }) => spec.namespace)));
  await ports.addSearchAddresses(addresses);
  deleteRestored(dataDirectory);
  ports.logger.info("fleet restored", { deployments: deployments.length });
  if (missing.length > 0)
    ports.logger.warn("the backup is missing some of the fleet's deployments", {
      deployments: missing.join(", "),
    });
}

async function restoreCohorts(
  ports: RestoringPorts,
  deployments: readonly SavedDeployment[],
  stores: readonly SavedStore[],
): Promise<void> {
  // Deployments that wait for their data come first, so that no other deployment creates their shared volumes.
  for (const waits of [true, false])
    await restoreEach(
      ports.clock,
      deployments.filter(({ dataNodes }) => (dataNodes !== undefined) === waits),
      ports.restore,
    );
  // Restore stores after the deployments. The first cohort in a namespace determines whether the namespace is
  // open to other namespaces, and that must be a deployment.
  for (const one of stores) await retryUntilCreated(ports.clock, () => ports.stores.restore(one));
}

async function restoreEach<Saved>(
  clock: Clock,
  all: readonly Saved[],
  restore: (one: Saved) => ReturnType<RestoringPorts["restore"]>,
): Promise<void> {
  const rest = all.values();
  const work = async (): Promise<void> => {
    for (const one of rest) await retryUntilCreated(clock, () => restore(one));
  };
  await Promise.all(Array.from({ length: concurrency }, work));
}

async function retryUntilCreated(
  clock: Clock,
  restore: () => ReturnType<RestoringPorts["restore"]>,
): Promise<void> {
  const giveUpAt = clock.now() + retryTimeoutMs;
  for (;;) {
    const outcome = await restore();
    if (outcome === undefined || outcome.ok) return;
    if (clock.now() > giveUpAt) throw new ProblemError(outcome.error);
    await pause(clock, retryIntervalMs);
  }
}
