/**
 * A client for HAProxy's master socket, which relays commands to each worker. The commands are described in
 * HAProxy's management guide.
 */
import { connect } from "node:net";
import type { BackendStatus } from "../../../model/ingress/status.ts";

export type SendCommand = (command: string) => Promise<string>;

export interface Processes {
  readonly reloads: number;
  readonly hasFailed: boolean;
  /** The PID of the worker that accepts new connections. */
  readonly current: number | undefined;
  /** The PIDs of old workers, which exit when their last connection closes. */
  readonly old: readonly number[];
}

/**
 * `valid` counts the responses from 2xx to 5xx, `interim` those with 1xx, and `errors` those with 5xx. `failed` counts
 * malformed and missing responses, and `unconnected` the requests whose last attempt got no connection.
 */
export type ResponseCounter = "valid" | "interim" | "errors" | "failed" | "unconnected";

export interface ServerState {
  readonly backend: string;
  readonly name: string;
  readonly sessions: number;
  /** How long the server has been in maintenance mode. Undefined while it is in service. */
  readonly retiredMs: number | undefined;
  /** The health check result. Absent before the first check finishes, and for a server without checks. */
  readonly check?: Pick<BackendStatus, "state" | "reason">;
  readonly responses?: Readonly<Record<ResponseCounter, number>>;
  /** Whether a response has failed since the last valid one. Set by `withFailing`. */
  readonly isFailing?: boolean;
}

/** The runtime state of a worker. */
export interface Worker {
  /** The HAProxy version, such as `2.6.12`. */
  readonly version: string;
  readonly backends: ReadonlySet<string>;
  readonly servers: readonly ServerState[];
  readonly entries: ReadonlyMap<string, string>;
}

const responseTimeoutMs = 5_000;
/** The server name of the row that has a backend's totals. */
export const totalsRow = "BACKEND";

export function senderAt(socket: string): SendCommand {
  return (command) =>
    new Promise((resolve, reject) => {
      let response = "";
      const connection = connect(socket).setEncoding("utf8");
      connection
        .setTimeout(responseTimeoutMs, () =>
          connection.destroy(new Error(`HAProxy sent no response within ${responseTimeoutMs / 1000} s`)),
        )
        .on("data", (text: string) => {
          response += text;
          // This response means that the worker has just exited or has not started. HAProxy 3.4 leaves the
          // connection open after this response, so close the connection here.
          if (response.startsWith("Can't find the target PID"))
            connection.destroy(new Error(response.trim()));
        })
        .on("error", reject)
        .on("close", () => resolve(response.trim()))
        .end(`${command}\n`);
    });
}

export async function readProcesses(send: SendCommand): Promise<Processes> {
  const text = await send("show proc");
  const [, reloads, failed] = /^\d+\s+master\s+(\d+) \[failed: (\d+)\]/m.exec(text) ?? [];
  if (reloads === undefined) throw new Error("the HAProxy master process returned no list of workers");
  const [fresh = [], former = []] = text
    .split("# old workers")
    .map((part) =>
      [...part.matchAll(/^(\d+)\s+worker\s+(\d+)\s/gm)]
        .toSorted(([, , a], [, , b]) => Number(a) - Number(b))
        .map(([, pid]) => Number(pid)),
    );
  const hasFailed = failed !== "0";
  // After a failed reload, HAProxy 3.4 lists the current worker among the old workers. The current worker is
  // the one with the lowest reload count.
  const current = fresh[0] ?? (hasFailed ? former[0] : undefined);
  return { reloads: Number(reloads), hasFailed, current, old: former.filter((pid) => pid !== current) };
}

/**
 * Returns the statistics of all backends (type 2), servers (4) or both (6). Each row is a function from a column to
 * its cell. The columns are described under "CSV format" in HAProxy's management guide.
 */
export async function readStatistics(send: SendCommand, type: 2 | 4 | 6) {
  const [head = "", ...rows] = (await send(`show stat -1 ${type} -1`)).trim().split("\n");
  if (!head.startsWith("# pxname,svname,"))
    throw new Error(`unexpected response from HAProxy to "show stat": ${head.slice(0, 200)}`);
  const columns = new Map(head.split(/[ ,]/).map((column, index) => [column, index - 1]));
  // Later columns of a server's row may have quoted commas.
  const end = type === 2 ? undefined : columns.get("hrsp_other");
  return rows
    .map((row) => row.split(",", end))
    .map((cells) => (column: string) => cells[columns.get(column) ?? -1] ?? "");
}

export async function readServers(send: SendCommand, withTotals = false): Promise<readonly ServerState[]> {
  return (await readStatistics(send, withTotals ? 6 : 4)).map((cell) => ({
    backend: cell("pxname"),
    name: cell("svname"),
    sessions: Number(cell("scur")),
    retiredMs: cell("status").startsWith("MAINT") ? Number(cell("lastchg")) * 1000 : undefined,
    ...checkOf(cell("status"), cell("check_status")),
    responses: {
      valid: [2, 3, 4, 5].reduce((sum, digit) => sum + Number(cell(`hrsp_${digit}xx`)), 0),
      interim: Number(cell("hrsp_1xx")),
      errors: Number(cell("hrsp_5xx")),
      failed: Number(cell("eresp")),
      unconnected: Number(cell("econ")),
    },
  }));
}

/** Sets `isFailing`, by comparing two readings of the servers. A reload resets the counters, and so clears it. */
export function withFailing(
  before: readonly ServerState[],
  now: readonly ServerState[],
): readonly ServerState[] {
  const earlier = new Map(before.map((one) => [`${one.backend}/${one.name}`, one]));
  return now.map((server) => {
    const { responses: was, isFailing = false } = earlier.get(`${server.backend}/${server.name}`) ?? {};
    const { valid = 0, failed = 0 } = server.responses ?? {};
    return { ...server, isFailing: valid === was?.valid && failed > 0 && (isFailing || failed > was.failed) };
  });
}

/** Descriptions of the values in the `check_status` column. */
const reasons: Readonly<Record<string, string>> = {
  L4CON: "connection refused, or no route",
  L4TOUT: "connection timed out",
  L6RSP: "TLS handshake failed",
  L6TOUT: "TLS handshake timed out",
  HANA: "a request could not connect",
};

function checkOf(status: string, checkStatus: string): Pick<ServerState, "check"> {
  // An asterisk before the last result means that a check is in progress.
  const result = checkStatus.replace("* ", "");
  if (status.startsWith("DOWN"))
    return { check: { state: "down", reason: reasons[result] ?? "check failed" } };
  return status.startsWith("UP") && /^L\dOK$/.test(result) ? { check: { state: "up" } } : {};
}

/** Returns a `Worker`, and in `rows` the statistics of its servers and backends. */
export async function readWorker(send: SendCommand, map: string) {
  const entries = (await send(`show map ${map}`)).matchAll(/^0x\w+ (\S+) (\S+)$/gm);
  const rows = await readServers(send, true);
  return {
    rows,
    entries: new Map([...entries].map(([, key = "", value = ""]) => [key, value])),
    version: await send("show version"),
    backends: new Set(rows.map(({ backend }) => backend)),
    servers: rows.filter(({ name }) => name !== totalsRow),
  };
}

/** Returns the file names in a crt-list. */
export async function readCertificates(send: SendCommand, list: string): Promise<ReadonlySet<string>> {
  const listed = await send(`show ssl crt-list ${list}`);
  return new Set([...listed.matchAll(/\/(\w+-\w+\.pem)\b/g)].map(([, file = ""]) => file));
}

/**
 * Sends a command, and throws unless the response matches `expected`. Most commands return nothing on
 * success.
 */
export async function sendChecked(send: SendCommand, command: string, expected = /^$/): Promise<string> {
  const response = await send(command);
  // Report only the command's first line, because its payload may be a private key.
  if (!expected.test(response))
    throw new Error(
      `unexpected response from HAProxy to "${command.split("\n")[0] ?? ""}": ${response.replaceAll("\n", " ")}`,
    );
  return response;
}

/**
 * Replaces the routing map atomically. With incremental updates, a new host's entry for `/` could briefly
 * exist without the entry for its password-protected `/admin`.
 */
export async function replaceMap(
  send: SendCommand,
  map: string,
  entries: ReadonlyMap<string, string>,
): Promise<void> {
  const version = (await sendChecked(send, `prepare map ${map}`, /^New version created: \d+$/)).replace(
    /\D/g,
    "",
  );
  // A command has to fit into a buffer of 16 KiB.
  const payloads = [""];
  for (const [key, value] of entries) {
    const last = payloads.pop() ?? "";
    payloads.push(...(last.length > 8_000 ? [last, `${key} ${value}\n`] : [`${last}${key} ${value}\n`]));
  }
  for (const payload of payloads) await sendChecked(send, `add map @${version} ${map} <<\n${payload}`);
  await sendChecked(send, `commit map @${version} ${map}`);
}
