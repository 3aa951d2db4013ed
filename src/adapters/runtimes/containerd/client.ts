/** The gRPC client for containerd's socket. All calls use the containerd namespace `muster`. */
import { connect } from "node:net";
import { join } from "node:path";
import { Code, ConnectError, createClient, type Client } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { unreachable, type DaemonOptions } from "../daemon/daemon.ts";
import type { StreamName } from "../daemon/relay.ts";
import { describeFailure } from "../monitored/runtime-failure.ts";
import { Containers } from "./api/containers.generated.ts";
import { Tasks } from "./api/tasks.generated.ts";

const baseUrl = "http://localhost";

export class ContainerdClient {
  readonly containers: Client<typeof Containers>;
  readonly tasks: Client<typeof Tasks>;
  readonly #socket: string;
  readonly #session: Http2SessionManager;

  constructor({ socket, requestTimeoutMs }: DaemonOptions) {
    this.#socket = socket;
    this.#session = new Http2SessionManager(baseUrl, {}, { createConnection: () => connect(socket) });
    const transport = createGrpcTransport({
      baseUrl,
      sessionManager: this.#session,
      defaultTimeoutMs: requestTimeoutMs,
      interceptors: [
        (next) => (request) => {
          request.header.set("containerd-namespace", "muster");
          return next(request);
        },
      ],
    });
    this.containers = createClient(Containers, transport);
    this.tasks = createClient(Tasks, transport);
  }

  /** Converts the error of a call to a RuntimeError. Returns other errors unchanged. */
  failure(id: string, attempt: string, error: unknown): unknown {
    if (!(error instanceof ConnectError)) return error;
    // Only errors of the connection have a cause.
    if (error.cause !== undefined || error.code === Code.Unavailable || error.code === Code.DeadlineExceeded)
      return unreachable("containerd", this.#socket, error.rawMessage);
    return describeFailure(
      id,
      attempt,
      error.rawMessage.replace(/^.*OCI runtime \w+ failed: (exec failed: )?/, "").replace(/: unknown$/, ""),
    );
  }

  close(): void {
    this.#session.abort();
  }
}

export function ignoreNotFound(error: unknown): undefined {
  if (error instanceof ConnectError && error.code === Code.NotFound) return undefined;
  throw error;
}

/** Wraps JSON of the OCI runtime specification in a protobuf `Any`. */
export function ociMessage(type: "Spec" | "Process", json: string): { typeUrl: string; value: Uint8Array } {
  return { typeUrl: `types.containerd.io/opencontainers/runtime-spec/1/${type}`, value: Buffer.from(json) };
}

/** Returns the request fields that connect a process to the FIFOs in `directory`. */
export function streamFields(
  directory: string,
  { hasInput, terminal }: { readonly hasInput: boolean; readonly terminal: boolean },
): Record<StreamName, string> & { terminal: boolean } {
  return {
    stdin: hasInput ? join(directory, "stdin") : "",
    stdout: join(directory, "stdout"),
    stderr: terminal ? "" : join(directory, "stderr"),
    terminal,
  };
}
