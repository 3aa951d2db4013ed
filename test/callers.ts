/** Test users of an in-memory node. Each has a socket that attributes requests to that user. */
import { join } from "node:path";
import type { ExecSocket } from "../src/server/http/exec-socket.ts";
import { RequestMeter } from "../src/server/http/request-meter.ts";
import { createRoutes, endpoints } from "../src/server/routes.ts";
import { handlers } from "../src/server/server.ts";
import { runAgainst, type CliResult } from "../src/cli/testing/cli-harness.ts";
import { MusterClient } from "../src/client/muster-client.ts";
import type { Caller } from "../src/model/permissions/caller.ts";
import type { MemoryNode } from "./memory-node.ts";

export interface User {
  readonly caller: Caller;
  readonly client: MusterClient;
  readonly socketPath: string;
  /** Runs a command line, split at spaces, with optional stdin. */
  muster(words: string, input?: string): Promise<CliResult>;
  close(): Promise<void>;
}

export function userAt({ agent, directory }: MemoryNode, caller: Caller): User {
  const socketPath = join(directory, `${caller.name.replaceAll("/", "-")}${caller.program?.api ?? ""}.sock`);
  const meter = new RequestMeter();
  const routes = createRoutes(endpoints, { api: agent, meter }, () => caller);
  const server = Bun.serve<ExecSocket, string>({ unix: socketPath, ...handlers(routes, meter) });
  return {
    caller,
    client: new MusterClient(socketPath),
    socketPath,
    muster: (words, input) => runAgainst(socketPath, words.split(" "), input),
    // The stop is not awaited, because Bun keeps waiting for a WebSocket that the server has closed.
    close: async () => void server.stop(true),
  };
}
