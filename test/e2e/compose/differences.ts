/** The deliberate differences from Docker Compose, which docs/reference/compose.md lists for users. */
import type { Command } from "./runner.ts";

type Difference = (muster: NonNullable<Command["differs"]>["muster"]) => Pick<Command, "differs" | "message">;

/** Without a `message`, the previous step must have one. */
function difference(reason: string, message?: string): Difference {
  return (muster) => ({ differs: { reason, muster }, ...(message === undefined ? {} : { message }) });
}

const fromImage =
  "every start creates a container from the image, because a replica may start on any machine";
export const restartReplaces = difference(fromImage, "a restart creates new containers");
export const startReplaces = difference(fromImage);
export const crashReplaces = difference(fromImage, "exited with");

const copied =
  "read-only files and secrets are copied into the spec, so that the service runs on any machine";
export const editReplaces = difference(copied, "an edited file replaces the containers");

export const needsApply = difference(
  "only apply deploys a file, so that each change is a release that can be undone",
  "this command cannot use that edit",
);
export const startApplies = difference("apply, the equivalent of start, always reads the file");
export const staysStopped = difference(
  "a stopped deployment has no replica count to return to",
  "is stopped, and a restart does not start it",
);
export const dependencyStaysStopped = difference(
  "a one-off run changes no other deployment",
  "which is stopped, and a one-off run does not start it",
);
export const needsDeployment = difference(
  "a one-off run gets its secrets and volumes from a deployment",
  "and --from needs one",
);

export const staysExited = difference(
  "an unchanged apply starts nothing, because GitOps and scripts repeat it",
  "has exited, and this apply does not run it again",
);
export const skipsCompleted = difference(
  "a migration must not run while its database restarts",
  "has completed and was skipped",
);
export const restartsByDefault = difference(
  "a service must survive the loss of its machine",
  "exited with 1",
);
export const keepsOldVersion = difference(
  "the old version keeps serving until its dependencies are ready",
  "its update waits for",
);
export const keepsUnlisted = difference(
  "delete -f reads only the files that it names",
  "belongs to the project but is not in these files",
);

const byKey = "a volume belongs to its namespace under its key, where earlier releases have stored its data";
export const ignoresName = difference(byKey, "name is ignored");
export const refusesNewKey = difference(byKey, "would start empty, without the data of files");

export const keepsAnonymous = difference("Muster abandons no volume", "has its files from before");
export const sharesAnonymous = difference(
  "a one-off run is the way to reach a replica's data",
  "the run shares the anonymous volume",
);
