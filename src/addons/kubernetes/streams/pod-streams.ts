/** Routes a Pod's streaming subresources: log, exec, attach and portforward. */
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { flagIn } from "../query.ts";
import type { Target } from "../reader.ts";
import { notFound } from "../responses.ts";
import type { Session } from "../sessions.ts";
import { StatusError } from "../status-error.ts";
import { execProtocols, runExec, type ExecOptions } from "./exec.ts";
import { serveLogs } from "./logs.ts";
import type { SocketUpgrade } from "./message-socket.ts";
import { PortForward, spdyProtocol, type Forwarder } from "./port-forward.ts";
import { channelProtocol, forwardChannels, portsIn } from "./channel-forward.ts";

export async function servePodStream(
  session: Session,
  { resource, namespace = "", name = "" }: Target,
  subresource: string,
  request: Request,
): Promise<Response | SocketUpgrade> {
  const { client, credential, reader } = session;
  const query = new URL(request.url).searchParams;
  const pod = await reader.locatePod(namespace, name);
  if (pod === undefined) throw notFound(resource, name);
  if (subresource === "log")
    return serveLogs(session, { ...pod, key: { kind: "Pod", namespace, name } }, query, request.signal);

  const { deployment, replica } = pod;
  if (subresource === "portforward") {
    const forwarder: Forwarder = {
      connect: (port) => client.forward(deployment, { replica, port }),
      acquireSlot: () => credential.acquireSlot(),
    };
    const protocol = selectProtocol(request, [spdyProtocol, channelProtocol]);
    if (protocol === spdyProtocol)
      return { protocol, run: (socket) => new PortForward(socket, forwarder).run() };
    const ports = portsIn(query);
    return { protocol, run: (socket) => forwardChannels(socket, ports, forwarder) };
  }

  const choice = { replica, ...omitUndefined({ container: query.get("container") || undefined }) };
  const protocol = selectProtocol(request, execProtocols);
  const options: ExecOptions = {
    endsInputByClosing: protocol === channelProtocol && subresource === "exec",
    stdin: flagIn(query, "stdin"),
    stdout: flagIn(query, "stdout"),
    stderr: flagIn(query, "stderr"),
    tty: flagIn(query, "tty"),
    reportsExitCode: subresource === "exec",
    async open(terminal) {
      if (subresource === "attach") return client.attach(deployment, choice, terminal);
      const args = query.getAll("command");
      const started = await client.exec(deployment, choice, {
        args,
        env: [],
        ...omitUndefined({ terminal }),
      });
      if (!options.stdin && !options.tty) await started.closeInput();
      return started;
    },
  };
  return { protocol, run: (socket) => runExec(socket, options) };
}

function selectProtocol({ headers }: Request, supported: readonly string[]): string {
  const offered = headers
    .get("sec-websocket-protocol")
    ?.split(",")
    .map((one) => one.trim());
  const protocol = supported.find((one) => offered?.includes(one));
  if (protocol !== undefined) return protocol;
  throw new StatusError(
    "BadRequest",
    `this request needs a WebSocket with the subprotocol ${supported[0]}; use kubectl 1.31 or later`,
  );
}
