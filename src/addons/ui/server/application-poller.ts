/**
 * Finds the application of each deployment, which the watch does not include. The poller reads specs only after
 * the watch has reported a changed spec, and one poller serves all open pages.
 */
import { managerOf } from "../../../client/queries/gitops.ts";
import { objectInDeployment } from "../../../kubernetes/objects/records.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { WatchLine } from "../../../model/watch/stream.ts";
import type { Application, ApplicationsLine } from "../state/dashboard-state.ts";
import type { PageAccess } from "./page-access.ts";

/** The pause after a read is this many times as long as the read, which limits the load on a large fleet. */
const pauseFactor = 20;
const pauseMsMax = 30_000;
const retryMs = 5_000;

/** `neighbors` are deployments of the same namespace. A viewer gets no Kubernetes object, and so no Helm release. */
export function applicationOf(
  view: DeploymentView,
  neighbors: readonly DeploymentView[],
): Application | undefined {
  const { application } = view.spec;
  if (application !== undefined)
    return { name: application, kind: managerOf(view, neighbors) === undefined ? "files" : "gitops" };
  const release = objectInDeployment(view.spec)?.object.metadata.annotations?.["meta.helm.sh/release-name"];
  return release === undefined ? undefined : { name: release, kind: "helm" };
}

export class ApplicationPoller {
  readonly #access: Pick<PageAccess, "client">;
  readonly #emit: (line: ApplicationsLine) => void;
  readonly #specTags = new Map<string, string>();
  readonly #applications = new Map<string, Application>();
  /** The deployments whose spec has changed since the last read. */
  readonly #changed = new Set<string>();
  #dueMs = 0;

  constructor(access: Pick<PageAccess, "client">, emit: (line: ApplicationsLine) => void) {
    this.#access = access;
    this.#emit = emit;
  }

  /** Handles a watch event. The watch's heartbeats trigger the reads. */
  handle(line: WatchLine): void {
    if ("beat" in line || "synced" in line) {
      if (this.#changed.size > 0 && performance.now() >= this.#dueMs) void this.#read();
    } else if ("deployment" in line && "is" in line && line.is.status !== "deleted") {
      const tag = line.is.specTag ?? line.is.templateHash;
      if (this.#specTags.get(line.deployment) !== tag) this.#changed.add(line.deployment);
      this.#specTags.set(line.deployment, tag);
    } else if ("deployment" in line)
      for (const table of [this.#specTags, this.#applications, this.#changed]) table.delete(line.deployment);
  }

  async #read(): Promise<void> {
    const startMs = performance.now();
    this.#dueMs = Infinity;
    const unread = new Set(this.#changed);
    this.#changed.clear();
    const [first, ...others] = new Set([...unread].map((name) => name.split("/")[0]));
    const listed = await this.#access.client
      .deployments(others.length === 0 ? first : undefined)
      .catch(() => []);
    const known = [...listed].filter(isKnown);
    for (const views of Map.groupBy(known, ({ namespace }) => namespace).values())
      for (const view of views) {
        const [name, application] = [deploymentName(view), applicationOf(view, views)];
        unread.delete(name);
        if (application !== undefined && this.#specTags.has(name)) this.#applications.set(name, application);
        else this.#applications.delete(name);
      }
    const retried = [...unread].filter((name) => this.#specTags.has(name));
    for (const name of retried) this.#changed.add(name);
    this.#emit({ applications: Object.fromEntries(this.#applications) });
    const pauseMs = Math.max(retried.length > 0 ? retryMs : 0, (performance.now() - startMs) * pauseFactor);
    this.#dueMs = performance.now() + Math.min(pauseMsMax, pauseMs);
  }
}
