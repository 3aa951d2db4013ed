/** `muster port-forward`: forwards local ports to a replica, through the agents, while the command runs. */
import { createServer, type Server, type Socket } from "node:net";
import { InvalidArgumentError } from "commander";
import type { ExecSession } from "../../model/container/exec.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { CommandFailure } from "../../client/failures.ts";
import { connect, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { reportsOf } from "../terminal/failure.ts";
import { replicaTarget, type Target } from "../terminal/target.ts";

interface Pair {
  /** The local port, or 0 for any free port. */
  readonly local: number;
  readonly remote: number;
}

export function registerPortForward(program: Program, context: CliContext): void {
  program
    .command("port-forward")
    .argument("<name>", "[NAMESPACE/]NAME or [NAMESPACE/]NAME/REPLICA")
    .argument(
      "<ports...>",
      "LOCAL:REMOTE; PORT means PORT:PORT, and :REMOTE picks a free local port",
      parsePair,
    )
    .action(async (name, pairs, _options, command) => {
      const flags = command.optsWithGlobals();
      const target = replicaTarget(name, flags.namespace);
      const client = connect(flags, context);
      // Check that the target exists now, instead of failing on the first connection.
      const { desired, replicas, spec } = await client.inspect(target.key);
      const { replica } = target;
      if (replica !== undefined && replica >= desired && !replicas.some((one) => one.replica === replica))
        throw new CommandFailure({
          code: "not-found",
          message: `${deploymentName(target.key)} has no replica ${replica}`,
          next: `muster inspect ${target.key.name} -n ${target.key.namespace} lists the replicas`,
        });
      // Check permissions early too. If the user's role may not forward ports, send one request now: the
      // agent rejects the request with the reason, and opens no connection.
      const { role } = await client.self();
      if (role !== "operator" && (role !== "editor" || specProblem(spec) !== undefined))
        (await client.forward(target.key, { port: pairs[0]?.remote ?? 1 })).kill();
      const servers: Server[] = [];
      try {
        for (const pair of pairs) servers.push(await listen(pair, client, target, context));
        const { interrupted } = context.console;
        await new Promise<void>((resolve) => {
          if (interrupted.aborted) resolve();
          interrupted.addEventListener("abort", () => resolve(), { once: true });
        });
      } finally {
        for (const server of servers) server.close();
      }
    });
}

function parsePair(text: string, previous: readonly Pair[] | undefined): readonly Pair[] {
  const match = /^(?:(\d{0,5}):)?(\d{1,5})$/.exec(text);
  const remote = Number(match?.[2]);
  const local = match?.[1] === "" ? 0 : Number(match?.[1] ?? remote);
  if (match === null || remote === 0 || remote > 65_535 || local > 65_535)
    throw new InvalidArgumentError(
      "It is not of the form LOCAL:REMOTE, as in 8080:80, with ports from 1 to 65535.",
    );
  return [...(previous ?? []), { local, remote }];
}

async function listen(
  { local, remote }: Pair,
  client: MusterClient,
  { key, replica }: Target,
  { console }: CliContext,
): Promise<Server> {
  const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (socket) => {
    const opened = client.forward(key, { port: remote, ...omitUndefined({ replica }) });
    opened
      .then((session) => join(socket, session))
      .catch((error: unknown) => {
        socket.destroy();
        void console.writeError(`port ${remote}: ${reportsOf(error)[0]?.problem.message}\n`);
      });
  });
  await new Promise<void>((resolve, reject) => {
    server.once("error", (cause) =>
      reject(
        new CommandFailure({
          code: "conflict",
          message: `cannot listen on local port ${local}: ${cause.message}`,
          next: `use :${remote} to pick a free port`,
        }),
      ),
    );
    server.listen(local, "127.0.0.1", resolve);
  });
  const address = server.address();
  const port = typeof address === "object" && address !== null ? address.port : local;
  const name = replica === undefined ? deploymentName(key) : `${deploymentName(key)}/${replica}`;
  await console.write(`127.0.0.1:${port} forwards to port ${remote} of ${name}\n`);
  return server;
}

async function join(socket: Socket, session: ExecSession): Promise<void> {
  socket.on("error", () => session.kill());
  const sending = (async () => {
    for await (const data of socket.iterator({ destroyOnReturn: false }))
      await session.write(new Uint8Array(data));
    await session.closeInput();
  })();
  sending.catch(() => session.kill());
  for await (const { data } of session.output)
    if (!socket.write(data))
      await new Promise<void>((resolve) => void socket.once("drain", resolve).once("close", resolve));
  socket.end();
}
