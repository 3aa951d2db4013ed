/**
 * Detects a job attempt in which one container has exited while others still run. A helper container that
 * never exits would keep such a run active forever.
 */
import type { ReplicaView } from "../views.ts";

export interface OpenRun {
  readonly kind: "run-open";
  readonly replica: number;
  readonly nodeName: string;
  /** The container that has exited. If several have exited, a failed container is preferred. */
  readonly container: string;
  readonly exitCode?: number;
  /** The names of the containers that still run. */
  readonly running: readonly string[];
}

/**
 * Returns an `OpenRun` if one container of a job's replica has exited while others still run. Returns
 * undefined while sidecars are stopping, because the try is about to finish.
 */
export function openRunOf({ replica, nodeName, phase, containers }: ReplicaView): OpenRun | undefined {
  const own = containers.filter(({ isInit }) => !isInit);
  if (phase !== "running" || own.some((one) => one.phase === "stopping")) return undefined;
  const completed = own.filter((one) => one.phase === "completed");
  const ended = completed.find(({ exitCode }) => exitCode !== 0) ?? completed[0];
  const running = own.filter((one) => one.phase === "running").map(({ name }) => name);
  if (ended === undefined || running.length === 0) return undefined;
  const end = ended.exitCode === undefined ? {} : { exitCode: ended.exitCode };
  return { kind: "run-open", replica, nodeName, container: ended.name, ...end, running };
}

export function formatOpenRun({ container, exitCode, running }: OpenRun): string {
  const end = exitCode === undefined ? "has exited" : `exited with ${exitCode}`;
  return `${container} ${end}, but the run stays open for ${running.join(", ")}: set sidecar: true on a container that never exits`;
}
