/** Follows a stream for every deployment in a namespace, including deployments that are created later. */
import type { MusterClient } from "../muster-client.ts";
import type { ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { sleep } from "../sleep.ts";

/** Interval for polling for new deployments. */
const pollIntervalMs = 500;

export interface Followed<T> {
  /** If undefined, all namespaces are followed. */
  readonly namespace: string | undefined;
  readonly signal: AbortSignal;
  /** `isNew` means that the deployment was created after following started. */
  readonly open: (view: ListedDeployment, isNew: boolean, signal: AbortSignal) => AsyncIterable<T>;
  /** Receives each item. A rejection stops all streams. */
  readonly report: (view: ListedDeployment, item: T) => Promise<void>;
}

/** Runs until the signal aborts. Rejects if the agent is gone. */
export async function followDeployments<T>(client: MusterClient, what: Followed<T>): Promise<void> {
  const { namespace, open, report } = what;
  const failed = new AbortController();
  const signal = AbortSignal.any([what.signal, failed.signal]);
  const followed = new Set<string>();
  const followOne = async (view: ListedDeployment, isNew: boolean): Promise<void> => {
    for await (const item of open(view, isNew, signal))
      await report(view, item).catch((error: unknown) => failed.abort(error));
  };
  for (let isNew = false; !signal.aborted; isNew = true) {
    for (const view of await client.deployments(namespace)) {
      const lineage = lineageOf(view);
      if (followed.has(lineage)) continue;
      followed.add(lineage);
      // A broken stream is reopened at the next poll, which also detects that the agent is gone.
      void followOne(view, isNew).catch(() => followed.delete(lineage));
    }
    await sleep(pollIntervalMs, signal);
  }
  if (failed.signal.aborted) throw failed.signal.reason;
}

/**
 * Returns a key that includes the epoch, because a deployment that is deleted and recreated starts a new log.
 */
export function lineageOf({ id, epoch }: ListedDeployment): string {
  return `${id} ${epoch}`;
}
