/** What follows all deployments of a namespace, those that begin later too. */
import type { MusterClient } from "../muster-client.ts";
import type { ListedDeployment } from "../../model/listed-deployment.ts";
import { sleep } from "../sleep.ts";

/** How often it is looked for deployments that are new. */
const lookPauseMs = 500;

export interface Followed<T> {
  /** Undefined: those of every one. */
  readonly namespace: string | undefined;
  readonly signal: AbortSignal;
  /** `isNew`: the deployment was not there when it began. */
  readonly open: (view: ListedDeployment, isNew: boolean, signal: AbortSignal) => AsyncIterable<T>;
  /** What it rejects with ends the whole. */
  readonly tell: (view: ListedDeployment, item: T) => Promise<void>;
}

/** Until the signal aborts. Rejects when the agent is gone. */
export async function followAsTheyCome<T>(client: MusterClient, what: Followed<T>): Promise<void> {
  const { namespace, open, tell } = what;
  const failed = new AbortController();
  const signal = AbortSignal.any([what.signal, failed.signal]);
  const followed = new Set<string>();
  const followOne = async (view: ListedDeployment, isNew: boolean): Promise<void> => {
    for await (const item of open(view, isNew, signal))
      await tell(view, item).catch((error: unknown) => failed.abort(error));
  };
  for (let isNew = false; !signal.aborted; isNew = true) {
    for (const view of await client.deployments(namespace)) {
      const lineage = lineageOf(view);
      if (followed.has(lineage)) continue;
      followed.add(lineage);
      // One that breaks off is taken up again at the next look, which also finds out when the agent is gone.
      void followOne(view, isNew).catch(() => followed.delete(lineage));
    }
    await sleep(lookPauseMs, signal);
  }
  if (failed.signal.aborted) throw failed.signal.reason;
}

/** A deployment that is declared anew after its end has another epoch and a log that begins again. */
export function lineageOf({ id, epoch }: ListedDeployment): string {
  return `${id} ${epoch}`;
}
