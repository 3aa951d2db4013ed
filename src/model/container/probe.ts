/** Health probes and lifecycle hooks of a container. */

export type ProbeAction =
  /** Runs a command inside the container. Exit code 0 is success. */
  | { readonly kind: "exec"; readonly command: readonly string[] }
  /** Sends a request to the replica's address. A status from 200 to 399 is success. */
  | {
      readonly kind: "http";
      readonly port: number;
      readonly path: string;
      readonly scheme: "http" | "https";
      readonly headers: Readonly<Record<string, string>>;
      /** Follows redirects to the replica's own address. The last response decides. */
      readonly followRedirects?: true;
    }
  /** Opens a TCP connection. An accepted connection is success. */
  | { readonly kind: "tcp"; readonly port: number }
  /** The gRPC health checking protocol; `SERVING` is success. */
  | { readonly kind: "grpc"; readonly port: number; readonly service: string };

export interface Probe {
  readonly action: ProbeAction;
  /** Measured from the container's start. */
  readonly initialDelayMs: number;
  readonly periodMs: number;
  readonly timeoutMs: number;
  /** Consecutive successes after which the container is healthy again. */
  readonly successThreshold: number;
  /** Consecutive failures after which the probe has failed. */
  readonly failureThreshold: number;
  /** Replaces the replica's stop timeout when this probe's failure stops the container. */
  readonly stopTimeoutMs?: number;
}

/** The other probes start once `startup` has succeeded, or immediately if there is no startup probe. */
export interface Probes {
  /** On failure, the container is killed and its restart policy applies. */
  readonly startup?: Probe;
  /** On failure, the container gets no traffic. */
  readonly readiness?: Probe;
  /**
   * Uses the image's health check, if any, as the readiness probe. Cannot be combined with `readiness`. Off
   * by default, because otherwise upgrading Muster would make the readiness of existing containers depend on
   * an untested check.
   */
  readonly asksImage?: true;
  /** On failure, the container is killed and its restart policy applies. */
  readonly liveness?: Probe;
}

/** Returns how long the probes allow a container to take to start. */
export function startupAllowanceMs({ startup, readiness }: Probes): number {
  const startupMs =
    startup === undefined ? 0 : startup.initialDelayMs + startup.periodMs * startup.failureThreshold;
  return startupMs + (readiness?.initialDelayMs ?? 0);
}

export type Hook =
  | Extract<ProbeAction, { readonly kind: "exec" | "http" }>
  /** The agent waits, so the image needs no `sleep`. */
  | { readonly kind: "sleep"; readonly durationMs: number };
