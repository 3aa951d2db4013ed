/** Observes the three NATS servers, and their stream with three replicas. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { eventually, type Cluster } from "./cluster.ts";

export const members = ["nats-0", "nats-1", "nats-2"];
const stream = "written";

async function connected<T>(cluster: Cluster, use: (connection: NatsConnection) => Promise<T>): Promise<T> {
  const forward = cluster.api.start("kubectl port-forward service/nats :4222");
  try {
    const [servers] = await forward.printed(/127\.0\.0\.1:\d+/);
    const connection = await connect({ servers, reconnect: false });
    return await use(connection).finally(() => connection.close());
  } finally {
    await forward.stop();
  }
}

export async function createStream(cluster: Cluster): Promise<void> {
  await connected(cluster, async (connection) =>
    (await jetstreamManager(connection)).streams.add({ name: stream, num_replicas: members.length }),
  );
}

export function storedMessages(cluster: Cluster): Promise<readonly string[]> {
  return connected(cluster, async (connection) => {
    const { state } = await (await jetstreamManager(connection)).streams.info(stream);
    const consumer = await jetstream(connection).consumers.get(stream);
    const messages = await consumer.fetch({ max_messages: state.messages });
    const tokens = await Array.fromAsync(messages, (message) => message.string());
    assert.equal(tokens.length, state.messages);
    return tokens;
  });
}

/** Returns a monitoring page of each server. */
export function pagesOf<Page>(cluster: Cluster, path: string): Promise<readonly Page[]> {
  return Promise.all(members.map((name) => cluster.get<Page>(`http://${name}.nats-headless:8222/${path}`)));
}

/** Waits until each server has as many messages as any server has now. */
export async function untilReplicated(cluster: Cluster): Promise<void> {
  let wanted: number | undefined;
  await eventually("each NATS server has all messages", async () => {
    const counts = (await pagesOf<{ messages: number }>(cluster, "jsz")).map(({ messages }) => messages);
    wanted ??= Math.max(...counts);
    assert(Math.min(...counts) >= wanted, `the servers have ${counts.join(", ")} messages`);
  });
}

/** Asks the kernel which members listen on port 4222. A server stops listening when its shutdown begins. */
async function listeningMembers(cluster: Cluster): Promise<number> {
  const listening = new Set<number>();
  for (const { replica, pids } of cluster.fleet.containers("nats"))
    for (const table of ["tcp", "tcp6"]) {
      const sockets = await readFile(`/proc/${pids[0]}/net/${table}`, "utf8").catch(() => "");
      if (/:107E 0+:0000 0A/.test(sockets)) listening.add(replica);
    }
  return listening.size;
}

/** Checks that `action` stops a member, and that two members accept clients and are ready throughout. */
export async function withOneMemberDown(cluster: Cluster, action: () => Promise<unknown>): Promise<void> {
  const watch = cluster.api.start("kubectl get statefulset nats --watch --no-headers");
  await watch.printed(/3\/3/);
  const done = action().then(() => true);
  let fewest = members.length;
  while (!(await Promise.race([done, Bun.sleep(250)])))
    fewest = Math.min(fewest, await listeningMembers(cluster));
  const { out } = await watch.stop();
  assert.equal(fewest, 2, `the lowest number of listening NATS servers was ${fewest}`);
  assert.doesNotMatch(out, / [01]\/3/);
  console.log("  at most one NATS server was down");
}
