/**
 * Polls the ingress controllers for their status, which the API's watch stream does not include. Polling runs
 * only while the dashboard shows the ingress or a deployment with hosts.
 */
import { errorMessage } from "../../model/error-message.ts";
import { IngressControllers } from "../../client/ingress/controllers.ts";
import { readIngress } from "../../client/ingress/reading.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { ingressName } from "../../model/ingress/status.ts";
import type { DeploymentName } from "../../model/ids.ts";
import type { WatchLine } from "../../model/watch/stream.ts";
import type { IngressLine } from "./state/dashboard-state.ts";

const pollIntervalMs = 5_000;

export class IngressPoller {
  readonly #client: MusterClient;
  readonly #namespace: string | undefined;
  readonly #emit: (line: IngressLine) => void;
  readonly #ingressControllers: IngressControllers;
  readonly #relevant = new Set<DeploymentName>();
  #isSynced = false;
  #wasNeeded = false;
  #dueMs = 0;

  constructor(
    { client, namespace }: { readonly client: MusterClient; readonly namespace?: string | undefined },
    emit: (line: IngressLine) => void,
  ) {
    this.#client = client;
    this.#namespace = namespace;
    this.#emit = emit;
    this.#ingressControllers = new IngressControllers(client);
  }

  /**
   * Handles a watch event. The watch's heartbeats trigger the polls, so polling stops while no agent
   * responds.
   */
  handle(line: WatchLine): void {
    if ("deployment" in line) {
      const { deployment } = line;
      if ("is" in line && (deployment === ingressName || line.is.programs?.[ingressName] !== undefined))
        this.#relevant.add(deployment);
      else this.#relevant.delete(deployment);
    }
    this.#isSynced ||= "synced" in line;
    const isTick = "beat" in line || "synced" in line;
    if (isTick && this.#isSynced && performance.now() >= this.#dueMs) void this.#read();
  }

  [Symbol.dispose](): void {
    this.#ingressControllers.close();
  }

  async #read(): Promise<void> {
    const isNeeded = this.#relevant.size > 0;
    if (!isNeeded && this.#wasNeeded) this.#emit({ entrance: null });
    this.#wasNeeded = isNeeded;
    if (!isNeeded) return;
    this.#dueMs = Infinity;
    const ingress = await readIngress(this.#client, this.#ingressControllers, this.#namespace).catch(
      (error: unknown) =>
        ({ kind: "failed", message: `cannot read the ingress status: ${errorMessage(error)}` }) as const,
    );
    this.#emit({ entrance: ingress });
    this.#dueMs = performance.now() + pollIntervalMs;
  }
}
