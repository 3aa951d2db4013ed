/**
 * Parses an ssh `--host` value. Validation ensures that no part can act as an ssh option or as shell syntax.
 */
import { ok, refused, type Outcome } from "../../model/outcome.ts";

export interface Host {
  /** The URL as the user wrote it. */
  readonly url: string;
  /** A name, an address, or an alias of the user's ssh configuration. */
  readonly name: string;
  /** If undefined, the ssh configuration decides. The same applies to `port`. */
  readonly user: string | undefined;
  readonly port: number | undefined;
  /** Path on the remote machine. Defaults to the user's own socket. */
  readonly socketPath: string | undefined;
}

export const hostForm = "ssh://[USER@]MACHINE[:PORT][/SOCKET]";

/** Size of `sun_path`, without the terminating zero. */
const socketPathMax = 107;

/** Parses an `ssh://` URL. Errors are complete sentences, and never quote a password. */
export function parseHost(url: string): Outcome<Host, string> {
  if (/^(\w+:\/\/)?[^/@]*:[^/@]*@/.test(url))
    return refused("the host must not contain a password: ssh prompts for one, or uses a key");
  const wrong = (why: string) => refused(`${JSON.stringify(url)} ${why}`);
  if (/^[\w.@-]+(:\d+)?$/.test(url) && !url.startsWith("-"))
    return wrong(
      `has no scheme: use ssh://${url}${url.includes("@") ? "" : `, or https://${url} if you have a token`}`,
    );
  const parts = /^ssh:\/\/(?:([^/]*)@)?(?:\[([^\]]*)\]|([^/:]*))(?::([^/]*))?(\/.*)?$/.exec(url);
  if (parts === null) return wrong(`is not of the form ${hostForm}`);
  const [, user, address, name = address ?? "", port, path] = parts;
  if (user !== undefined && !/^\w[\w.@-]*$/.test(user)) return wrong("has an invalid user name before the @");
  if (!(address === undefined ? /^\w[\w.-]*$/ : /^[\da-f]*:[\da-f:.]+(%[\w.-]+)?$/i).test(name))
    return wrong("has an invalid machine: use a name, an IPv4 address, or an IPv6 address in brackets");
  if (port !== undefined && !(/^[1-9]\d{0,4}$/.test(port) && Number(port) <= 65_535))
    return wrong("has an invalid port: use 1 to 65535");
  const socketPath = path === "/" ? undefined : path;
  if (socketPath !== undefined && !isPlainPath(socketPath))
    return wrong(`has an invalid socket path: use at most ${socketPathMax} letters, digits and . _ - + @ /`);
  return ok({ url, name, user, port: port === undefined ? undefined : Number(port), socketPath });
}

/**
 * Returns whether the path is safe to forward. ssh interprets `:`, `%`, `$`, `\` and brackets in a socket
 * path.
 */
export function isPlainPath(path: string): boolean {
  return /^\/[\w.@+/-]+$/.test(path) && path.length <= socketPathMax;
}

/** The arguments of ssh that name the machine; a command may follow them. */
export function destinationOf({ name, user, port }: Host): readonly string[] {
  return [
    ...(user === undefined ? [] : ["-l", user]),
    ...(port === undefined ? [] : ["-p", `${port}`]),
    ...["--", name],
  ];
}

/** Returns the ssh command that a user would type to log in. */
export function formatSshCommand({ name, user, port }: Host): string {
  return `ssh ${port === undefined ? "" : `-p ${port} `}${user === undefined ? "" : `${user}@`}${name}`;
}
