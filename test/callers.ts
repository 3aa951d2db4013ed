/** People at a node in memory: each has a socket whose requests are theirs. */
import { join } from "node:path";
import type { ExecSocket } from "../src/server/exec-socket.ts";
import { RequestMeter } from "../src/server/request-meter.ts";
import { createRoutes, endpoints } from "../src/server/routes.ts";
import { handlers } from "../src/server/server.ts";
import { runAgainst, type Ran } from "../src/cli/testing/cli-harness.ts";
import { MusterClient } from "../src/client/muster-client.ts";
import type { Caller } from "../src/model/rights/caller.ts";
import type { MemoryNode } from "./memory-node.ts";

export interface Person {
  readonly caller: Caller;
  readonly client: MusterClient;
  readonly socketPath: string;
  /** A command line, divided at its blanks, and what is on its standard input. */
  muster(words: string, input?: string): Promise<Ran>;
  close(): Promise<void>;
}

export function personAt({ agent, directory }: MemoryNode, caller: Caller): Person {
  const socketPath = join(directory, `${caller.name.replaceAll("/", "-")}${caller.program?.api ?? ""}.sock`);
  const meter = new RequestMeter();
  const routes = createRoutes(endpoints, { api: agent, meter }, () => caller);
  const server = Bun.serve<ExecSocket, string>({ unix: socketPath, ...handlers(routes, meter) });
  return {
    caller,
    client: new MusterClient(socketPath),
    socketPath,
    muster: (words, input) => runAgainst(socketPath, words.split(" "), input),
    // Bun goes on waiting for a WebSocket that the server has closed itself.
    close: async () => void server.stop(true),
  };
}
