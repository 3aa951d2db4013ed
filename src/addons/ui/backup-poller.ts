/** Polls the status of the backup add-ons, which the watch does not include. Sends nothing without an add-on. */
import type { MusterClient } from "../../client/muster-client.ts";
import { readBackups } from "../../client/queries/backup-status.ts";
import { backupOfDeployment } from "../../client/queries/backup-summaries.ts";
import type { BackupSummary } from "../../format/backup-summary.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentName } from "../../model/ids.ts";
import type { WatchLine } from "../../model/watch/stream.ts";
import type { BackupsLine } from "./state/dashboard-state.ts";
import type { StoreKey, StoresLine } from "../../model/storage/store.ts";

const pollIntervalMs = 15_000;

type Entry = readonly [DeploymentName, BackupSummary];

export class BackupPoller {
  readonly #client: MusterClient;
  readonly #emit: (line: BackupsLine) => void;
  /** The namespace of each add-on. */
  readonly #addOns = new Map<DeploymentName, string>();
  #ended: readonly StoreKey[] = [];
  #entries: readonly Entry[] = [];
  #dueMs = 0;

  constructor({ client }: { readonly client: MusterClient }, emit: (line: BackupsLine) => void) {
    this.#client = client;
    this.#emit = emit;
  }

  /** Handles a watch event or a list of stores. The watch's heartbeats trigger the reads. */
  handle(line: WatchLine | StoresLine): void {
    if ("beat" in line || "synced" in line) {
      if (
        this.#addOns.size + this.#ended.length + this.#entries.length > 0 &&
        performance.now() >= this.#dueMs
      )
        void this.#poll();
    } else if ("stores" in line) this.#ended = line.endedBackups?.map(({ addOn }) => addOn) ?? [];
    else if ("deployment" in line) {
      if ("is" in line && line.is.status === "active" && line.is.labels["muster.program"] === "backup")
        this.#addOns.set(line.deployment, line.is.namespace);
      else this.#addOns.delete(line.deployment);
    }
  }

  async #poll(): Promise<void> {
    this.#dueMs = Infinity;
    const reads = [...new Set([...this.#addOns.values(), ...this.#ended.map((key) => key.namespace)])].map(
      (namespace) => this.#read(namespace).catch(() => this.#asUnknown(namespace)),
    );
    this.#entries = (await Promise.all(reads)).flat();
    this.#emit({ backups: Object.fromEntries(this.#entries) });
    this.#dueMs = performance.now() + pollIntervalMs;
  }

  async #read(namespace: string): Promise<readonly Entry[]> {
    const views = (await this.#client.deployments(namespace)).filter(isKnown);
    const installed = await readBackups(
      this.#client,
      views,
      this.#ended.filter((key) => key.namespace === namespace),
    );
    if (installed.length === 0) return this.#asUnknown(namespace);
    return views.flatMap((view): readonly Entry[] => {
      const backup = backupOfDeployment(installed, view, Date.now());
      return backup === undefined ? [] : [[deploymentName(view), backup]];
    });
  }

  #asUnknown(namespace: string): readonly Entry[] {
    return this.#entries
      .filter(([name]) => name.startsWith(`${namespace}/`))
      .map(([name]) => [name, { state: "unknown" }]);
  }
}
