/** Runs the probes and hooks that the supervisor requests for running containers. */
import { asCause, causeText } from "../../../model/causes/cause.ts";
import type { Hook, ProbeAction } from "../../../model/container/probe.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { reasonOf, type ContainerRuntime } from "../../../ports/container-runtime.ts";
import type { Fabric } from "../../../ports/fabric.ts";
import type { ProbeResult, Prober, StartingQuery } from "../../../ports/prober.ts";

export interface InstanceProbesPorts {
  readonly clock: Clock;
  readonly runtime: ContainerRuntime;
  readonly fabric: Fabric;
  readonly prober: Prober;
}

/** The target of a probe or hook. */
export interface ProbeTarget {
  readonly containerId: string;
  readonly endpointId: string;
  readonly timeoutMs: number;
  /** Ends the action as its timeout would. */
  readonly signal?: AbortSignal;
  /** The command contains a secret, which the command's output or a runtime error could quote. */
  readonly hidesOutput?: boolean;
}

const detailMax = 200;

export class InstanceProbes {
  readonly #ports: InstanceProbesPorts;
  /** A cache of addresses by endpoint ID. */
  readonly #addresses = new Map<string, readonly string[]>();

  constructor(ports: InstanceProbesPorts) {
    this.#ports = ports;
  }

  /** Invalidates the cached addresses of an endpoint that was recreated or removed. */
  forget(endpointId: string): void {
    this.#addresses.delete(endpointId);
  }

  /** Runs a probe. Never rejects, and resolves no later than the timeout. */
  async probe(action: ProbeAction | Hook | StartingQuery, target: ProbeTarget): Promise<ProbeResult> {
    const { clock } = this.#ports;
    const abort = new AbortController();
    const { promise: result, resolve, reject } = Promise.withResolvers<ProbeResult>();
    const timeOut = (): void => {
      resolve({ isHealthy: false, detail: causeText("probe-timeout", { ms: target.timeoutMs }) });
      abort.abort();
    };
    const cancel = clock.at(clock.now() + target.timeoutMs, timeOut);
    target.signal?.addEventListener("abort", timeOut);
    try {
      this.#run(action, target, abort.signal).then(resolve, reject);
      return await result;
    } catch (error) {
      abort.abort();
      return {
        isHealthy: false,
        detail:
          target.hidesOutput === true ? causeText("command-failed") : asCause(oneLine(errorMessage(error))),
      };
    } finally {
      cancel();
      target.signal?.removeEventListener("abort", timeOut);
    }
  }

  /** Takes the snapshot of a warm container. Never rejects, because the container can serve without one. */
  async snapshot(containerId: string): Promise<{ readonly snapshotFailure?: string }> {
    try {
      await this.#ports.runtime.snapshot?.(containerId);
      return {};
    } catch (error) {
      return { snapshotFailure: oneLine(reasonOf(error)) };
    }
  }

  async #run(
    action: ProbeAction | Hook | StartingQuery,
    target: ProbeTarget,
    signal: AbortSignal,
  ): Promise<ProbeResult> {
    if (action.kind === "sleep") {
      await pause(this.#ports.clock, action.durationMs, signal);
      return { isHealthy: !signal.aborted, detail: causeText("ended") };
    }
    if (action.kind === "exec") return this.#exec(action.command, target, signal);
    return this.#ports.prober.probe(action, await this.addressesOf(target.endpointId), signal);
  }

  async #exec(
    args: readonly string[],
    { containerId, hidesOutput }: ProbeTarget,
    signal: AbortSignal,
  ): Promise<ProbeResult> {
    const session = await this.#ports.runtime.exec(containerId, { args, env: [], hasInput: false });
    const kill = (): void => session.kill();
    signal.addEventListener("abort", kill, { once: true });
    if (signal.aborted) kill();
    let printed = "";
    const decoder = new TextDecoder();
    for await (const { data } of session.output)
      if (hidesOutput !== true && printed.length < detailMax)
        printed += decoder.decode(data, { stream: true });
    const code = await session.exitCode;
    signal.removeEventListener("abort", kill);
    const detailText =
      printed.trim() === ""
        ? causeText("exited", { code })
        : causeText("exited-with-output", { code, output: oneLine(printed) });
    return { isHealthy: code === 0, detail: detailText };
  }

  /** Returns the endpoint's addresses with IPv4 first, because some processes do not support IPv6. */
  async addressesOf(endpointId: string): Promise<readonly string[]> {
    const known = this.#addresses.get(endpointId);
    if (known !== undefined) return known;
    const endpoint = (await this.#ports.fabric.list()).find(({ id }) => id === endpointId);
    const addresses = endpoint === undefined ? [] : [endpoint.ipv4, endpoint.ipv6];
    if (endpoint !== undefined) this.#addresses.set(endpointId, addresses);
    return addresses;
  }
}

function oneLine(text: string): string {
  return (text.trim().split("\n")[0] ?? "").slice(0, detailMax);
}
