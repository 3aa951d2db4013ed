/** The interface between the scenarios and an orchestrator, and the image and HTTP client that the drivers share. */
import { join } from "node:path";
import { command } from "../../src/lab/command.ts";
import { buildBusyboxImage } from "../../test/integration/registry.ts";
import type { Cluster } from "./cluster.ts";
import type { Service } from "./figures.ts";

export interface Orchestrator {
  /** Creates a service with one API request. Its stop timeout is 1 s, because `sleep` ignores SIGTERM as PID 1. */
  deploy(service: Service): Promise<unknown>;
  remove(service: Service): Promise<unknown>;
  /** Returns the name of the machine that would replace the service's lost replicas. */
  leader(service: Service): Promise<string | undefined>;
  /** Closes a machine to new replicas, or opens it. Only orchestrators with one leader for all services need this. */
  cordon?(machine: string, isCordoned: boolean): Promise<unknown>;
}

export interface DriverOptions {
  readonly isTuned: boolean;
  /** Whether every machine pulls a service's image before the service is created. Only Swarm's driver does so. */
  readonly prepulls: boolean;
  /** The image, in the format of `docker save`. */
  readonly archive: string;
  /** Muster's executable. */
  readonly binary: string;
}

export interface Driver {
  readonly programs: readonly string[];
  /** Starts the daemons, and resolves when every machine is ready and has the image. */
  start(cluster: Cluster, options: DriverOptions): Promise<Orchestrator>;
}

export const image = "localhost/busybox:1";

/** Returns the image's archive. The default command serves as Kubernetes' pause container. */
export async function buildImage(directory: string): Promise<string> {
  const [layout, archive] = [join(directory, "image"), join(directory, "image.tar")];
  await buildBusyboxImage(directory, layout, "1");
  await command(["umoci", "config", "--image", `${layout}:1`, "--config.cmd=/bin/sleep", "--config.cmd=1d"]);
  await command([
    "skopeo",
    "--insecure-policy",
    "copy",
    `oci:${layout}:1`,
    `docker-archive:${archive}:${image}`,
  ]);
  return archive;
}

/** Returns a client for the JSON API at a Unix socket. */
export function jsonClient(unix: string, base: string, headers: Readonly<Record<string, string>> = {}) {
  return async <Result>(method: string, path: string, body?: object): Promise<Result> => {
    const response = await fetch(base + path, {
      unix,
      method,
      // A reused connection may lead to a daemon that has restarted since.
      keepalive: false,
      headers: { "Content-Type": "application/json", ...headers },
      body: body === undefined ? null : body instanceof Blob ? body : JSON.stringify(body),
      // kube-apiserver generates a self-signed certificate.
      tls: { rejectUnauthorized: false },
      signal: AbortSignal.timeout(60_000),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text.slice(0, 300)}`);
    const result: Result = JSON.parse(text || "null");
    return result;
  };
}
