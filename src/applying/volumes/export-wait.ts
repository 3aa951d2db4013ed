/** Waits until a shared replicated volume has become a plain volume. */
import type { WriteResponse } from "../../api/writes.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { poll, type WaitOptions } from "../../client/waiting/wait.ts";
import { WriteProgress } from "../../client/waiting/write-progress.ts";
import { ignoreNotFound } from "../../model/problems/problem.ts";
import type { Key } from "../declared.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { PollHistory } from "../../client/waiting/poll-history.ts";

/** The holder deletes itself after the export. Rejects if the export fails and is rolled back. */
export async function waitUntilExported(
  client: MusterClient,
  key: Key,
  write: WriteResponse,
  options: WaitOptions,
): Promise<void> {
  const progress = new WriteProgress(write, new PollHistory());
  const subject = {
    name: deploymentName(key),
    lacks: "is still not a plain volume",
    next: "the conversion continues; muster volume ls shows the volume",
  };
  await poll(subject, options, async () => {
    const view = await client.inspect(key).catch(ignoreNotFound);
    return view?.status === "active"
      ? { ...progress.check(view), done: undefined }
      : { done: true, state: "" };
  });
}
