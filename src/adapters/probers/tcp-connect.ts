/** The TCP probe, which checks that a port accepts connections. */
import { connect } from "node:net";
import { causeText } from "../../model/causes/cause.ts";
import type { ProbeResult } from "../../ports/prober.ts";

/** Rejects with the connection's error, or with the signal's reason. */
export function probeTcp(port: number, address: string, signal: AbortSignal): Promise<ProbeResult> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: address, port });
    const close = (): void => {
      signal.removeEventListener("abort", abort);
      socket.destroy();
    };
    const abort = (): void => {
      close();
      reject(signal.reason);
    };
    socket.once("connect", () => {
      close();
      resolve({ isHealthy: true, detail: causeText("connected") });
    });
    socket.once("error", (error) => {
      close();
      reject(error);
    });
    signal.addEventListener("abort", abort, { once: true });
    if (signal.aborted) abort();
  });
}
