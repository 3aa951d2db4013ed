/** A machine as `--host` names it. No part of it can become an option of ssh, or mean something to a shell. */
import { ok, refused, type Outcome } from "../../model/outcome.ts";

export interface Host {
  /** As it was written. */
  readonly url: string;
  /** A name, an address, or an alias of the user's ssh configuration. */
  readonly name: string;
  /** Undefined: the configuration of ssh says it. The same holds for the port. */
  readonly user: string | undefined;
  readonly port: number | undefined;
  /** On the far machine; undefined: the socket of the user. */
  readonly socketPath: string | undefined;
}

export const hostForm = "ssh://[USER@]MACHINE[:PORT][/SOCKET]";

/** Of `sun_path`, without the zero at its end. */
export const socketPathMax = 107;

/** The refusal is a sentence of its own: it repeats no password. */
export function parseHost(url: string): Outcome<Host, string> {
  if (/^(\w+:\/\/)?[^/@]*:[^/@]*@/.test(url))
    return refused("a host has no password in it: ssh asks for one, or takes a key");
  const wrong = (why: string) => refused(`${JSON.stringify(url)} ${why}`);
  if (/^[\w.@-]+(:\d+)?$/.test(url) && !url.startsWith("-"))
    return wrong(
      `lacks its scheme: ssh://${url}${url.includes("@") ? "" : `, or with a token https://${url}`}`,
    );
  const parts = /^ssh:\/\/(?:([^/]*)@)?(?:\[([^\]]*)\]|([^/:]*))(?::([^/]*))?(\/.*)?$/.exec(url);
  if (parts === null) return wrong(`is not of the form ${hostForm}`);
  const [, user, address, name = address ?? "", port, path] = parts;
  if (user !== undefined && !/^\w[\w.@-]*$/.test(user)) return wrong("has no user's name before the @");
  if (!(address === undefined ? /^\w[\w.-]*$/ : /^[\da-f]*:[\da-f:.]+(%[\w.-]+)?$/i).test(name))
    return wrong("names no machine: a name, an IPv4 address, or an IPv6 address in brackets");
  if (port !== undefined && !(/^[1-9]\d{0,4}$/.test(port) && Number(port) <= 65_535))
    return wrong("has no port from 1 to 65535 behind the colon");
  const socketPath = path === "/" ? undefined : path;
  if (socketPath !== undefined && !isPlainPath(socketPath))
    return wrong(`has no path of a socket: at most ${socketPathMax} letters, digits and . _ - + @ /`);
  return ok({ url, name, user, port: port === undefined ? undefined : Number(port), socketPath });
}

/** In the path of a forwarded socket ssh gives a meaning to `:`, `%`, `$`, `\` and brackets. */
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

/** As a person logs in there. */
export function loginWords({ name, user, port }: Host): string {
  return `ssh ${port === undefined ? "" : `-p ${port} `}${user === undefined ? "" : `${user}@`}${name}`;
}
