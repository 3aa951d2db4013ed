/** QEMU's background jobs. A daemon runs one at a time. */
import * as v from "valibot";
import type { Qmp } from "../../../linux/qmp.ts";

export const jobId = "job";
export const jobPollMs = 50;

const jobsSchema = v.array(
  v.object({ status: v.string(), "current-progress": v.number(), error: v.optional(v.string()) }),
);

export async function queryJob(qmp: Qmp): Promise<v.InferOutput<typeof jobsSchema>[number] | undefined> {
  return v.parse(jobsSchema, await qmp.execute("query-jobs"))[0];
}

/** Waits for the job to succeed, and returns the bytes that it has copied. Leaves the monitor free between polls. */
export async function awaitJob(
  monitor: <T>(converse: (qmp: Qmp) => Promise<T>) => Promise<T>,
): Promise<number> {
  for (;;) {
    await Bun.sleep(jobPollMs);
    const job = await monitor(queryJob);
    if (job === undefined || job.error !== undefined) throw new Error(job?.error ?? "the job has vanished");
    if (job.status === "concluded") return job["current-progress"];
    if (job.status === "ready") await monitor((qmp) => qmp.execute("job-complete", { id: jobId }));
  }
}
