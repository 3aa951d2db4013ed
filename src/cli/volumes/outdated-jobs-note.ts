/** Records and reports the jobs whose results are gone after a command has replaced their data. */
import { outdateJobs } from "../../applying/deployments/outdated-jobs.ts";
import { historyTimeoutMs } from "../../applying/releases/history.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import type { CliContext } from "../terminal/console.ts";
import { printNotes } from "./snapshots/progress.ts";

interface Invocation {
  readonly client: MusterClient;
  readonly context: CliContext;
  readonly flags: { readonly json?: true };
}

/** Never rejects, because the data has already changed. */
export async function noteOutdatedJobs({ client, context, flags }: Invocation, data: DataRef): Promise<void> {
  const notes = await outdateJobs(client.uninterrupted().withTimeout(historyTimeoutMs), data).then(
    (jobs) =>
      jobs
        .map(deploymentName)
        .map(
          (job) =>
            `${job} ran on the earlier data, so the next apply runs it again; muster restart ${job} does so now`,
        ),
    (error: unknown) => [
      `the next apply may skip a migration that ran on the earlier data (${errorMessage(error)}): run that job with muster restart`,
    ],
  );
  await printNotes(context, flags, notes);
}
