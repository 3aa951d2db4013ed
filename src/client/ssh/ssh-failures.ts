/**
 * Error messages and hints for ssh connections. ssh uses one exit code for all failures, so its output is
 * parsed.
 */
import type { Problem } from "../../model/problems/problem.ts";
import { formatSshCommand, type Host } from "./host.ts";

function problem(message: string, next: string): Problem {
  return { code: "unreachable", message, next };
}

export const noSsh = problem(
  "there is no ssh on this computer, and it is needed to reach other machines",
  "install the OpenSSH client, for example with apt install --no-remove openssh-client",
);

const hostKey = /^Host key verification failed/;
const login = /Permission denied \(|Too many authentication failures/;
const noResponse =
  /^ssh: (connect to host|Could not resolve)|^(kex|ssh)_exchange_identification|^Connection (timed out|closed|reset|to .* (timed out|closed))|^Timeout, server|^stdio forwarding failed|^channel \d+: open failed/;

/** Returns whether `notLoggedIn` recognizes this line of ssh output as a failure. */
export function isFailure(line: string): boolean {
  return [hostKey, login, noResponse].some((pattern) => pattern.test(line));
}

/**
 * Returns the problem for a failed login. `stderrLines` contains the lines that ssh printed before it exited.
 */
export function notLoggedIn(host: Host, stderrLines: readonly string[]): Problem {
  const ssh = formatSshCommand(host);
  if (stderrLines.some((line) => hostKey.test(line)))
    return problem(
      `the host key of ${host.url} is not known, or has changed`,
      `${ssh} shows the key, and says how to accept it`,
    );
  const refusal = stderrLines.find((line) => login.test(line));
  if (refusal !== undefined)
    return problem(
      `${host.url} refused the login: ${refusal.slice(refusal.search(login))}`,
      `check the user's name, and that the account has your key; ${ssh} has to work first`,
    );
  const silence = stderrLines.find((line) => noResponse.test(line));
  if (silence !== undefined)
    return problem(
      `${host.url} was not reached: ${silence.replace(/^ssh: /, "")}`,
      `check the name and the port, and that the machine is up and runs sshd; ${ssh} has to work first`,
    );
  return problem(
    `ssh to ${host.url} failed: ${stderrLines.at(-1) ?? "it exited without a message"}`,
    `${ssh} has to work first`,
  );
}

/**
 * The state of the remote socket. `closed`: the user lacks permission. `left`: the file exists, but nothing
 * listens. `unknown`: the account cannot run commands.
 */
export type SocketState = "missing" | "closed" | "listening" | "left" | "unknown";

/** Returns the problem for a login that succeeded, but for which sshd did not connect to the socket. */
export function notForwarded(
  host: Host,
  { user, path }: { readonly user: string; readonly path: string },
  state: SocketState,
): Problem {
  const allow =
    "sshd needs AllowTcpForwarding and AllowStreamLocalForwarding (yes or local) and no DisableForwarding, and a key with restrict needs port-forwarding";
  const start = "start the agent on that machine with systemctl start muster or muster up";
  const give = `an operator can grant access with muster access add ${user} --role viewer -n NAMESPACE`;
  const isOwn = host.socketPath === undefined && user !== "root";
  switch (state) {
    case "listening":
      return problem(`${host.url} forbids forwarding: its sshd does not connect ${user} to ${path}`, allow);
    case "closed":
      return problem(
        `${user} may not open ${path} on ${host.url}`,
        isOwn ? give : "omit the path: each user with access has their own socket",
      );
    case "left":
      return problem(`no agent runs on ${host.url}: nothing listens on ${path}`, start);
    case "missing":
      return isOwn
        ? problem(
            `${user} has no access on ${host.url}, or no agent runs there: ${path} is missing`,
            `${give}; or ${start}`,
          )
        : problem(
            `no agent runs on ${host.url}: ${path} is missing`,
            `${start}; or name its socket: ${hostWithSocket(host)}`,
          );
    case "unknown":
      return problem(
        `${host.url} does not connect ${user} to ${path}: no access, no agent, or forwarding is forbidden`,
        `${give}; or ${start}; ${allow}`,
      );
  }
}

function hostWithSocket({ url, socketPath = "" }: Host): string {
  return `${url.slice(0, url.length - socketPath.length).replace(/\/$/, "")}/PATH`;
}

export function notAnswering(host: Host): Problem {
  return problem(
    `the agent on ${host.url} accepts connections but does not respond`,
    `check it on that machine: ${formatSshCommand(host)}`,
  );
}

export function noSocketName(host: Host, user: string): Problem {
  return problem(
    `the user name ${JSON.stringify(user)} of ${host.url} cannot be used as a socket name`,
    `name the socket: ${hostWithSocket(host)}`,
  );
}

export function brokenOff(url: string): Problem {
  return problem(`the connection to the agent on ${url} broke off`, "run the command again");
}
