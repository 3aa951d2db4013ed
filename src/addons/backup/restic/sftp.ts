/** SFTP repositories: the address, the parameters `ssh-key` and `host-key`, and the ssh command that restic runs. No I/O. */
import { createHmac } from "node:crypto";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";

export interface SftpServer {
  readonly user: string;
  readonly host: string;
  readonly port: number;
}

export const isSftp = (address: string | undefined): boolean => address?.startsWith("sftp:") === true;

/** The user and the host become arguments of ssh, so neither may start with a hyphen or contain a space, quote or comma. */
const login = String.raw`(?<user>\w[\w.+@-]*)@`;
const hostName = String.raw`\w[\w.-]*`;
const addressForms = [
  new RegExp(String.raw`^sftp:${login}(?<host>${hostName}):(?<path>\S+)$`),
  new RegExp(
    String.raw`^sftp://${login}(?<host>${hostName}|\[[\da-fA-F:.]+\])(?::(?<port>\d{1,5}))?/(?<path>[^\s?#]+)$`,
  ),
];

export function parseSftpAddress(address: string): Outcome<SftpServer, string> {
  const { user, host, port, path } =
    addressForms.map((form) => form.exec(address)).find(Boolean)?.groups ?? {};
  const number = Number(port ?? 22);
  if (user === undefined || host === undefined || path === undefined || number < 1 || number > 65_535)
    return refused(
      "expected sftp:USER@HOST:/PATH, or sftp://USER@HOST:PORT//PATH with a port; the login uses ssh-key=@FILE, and no password",
    );
  // restic would create a directory that is named after the port.
  if (!address.startsWith("sftp://") && /^\d+[:/]/.test(path))
    return refused("a port requires the form sftp://USER@HOST:PORT//PATH");
  if (path.startsWith("~"))
    return refused("SFTP does not expand ~; a relative path starts in the user's home directory");
  return ok({ user, host: host.replaceAll(/[[\]]/g, ""), port: number });
}

const linesOf = (text: string): string[] => text.split(/\r\n?|\n/).map((line) => line.trim());

/** Returns the key as ssh needs it: with LF line ends, also after the last line. */
export function parsePrivateKey(text: string): Outcome<string, string> {
  if (text.startsWith("PuTTY-User-Key-File"))
    return refused("the key is in PuTTY's format; convert it with puttygen FILE -O private-openssh -o NEW");
  const [key, kind, body = ""] =
    /^-----BEGIN ([A-Z ]*)PRIVATE KEY-----\n(.+?)\n-----END \1PRIVATE KEY-----$/ms.exec(
      linesOf(text).join("\n"),
    ) ?? [];
  if (key === undefined)
    return refused("expected a whole private key, such as ssh-key=@id_ed25519, and not its .pub file");
  // OpenSSH's own format names its cipher after a fixed header.
  const isEncrypted =
    kind === "OPENSSH "
      ? !Buffer.from(body, "base64").toString("latin1").startsWith("openssh-key-v1\0\0\0\0\x04none")
      : /ENCRYPTED /.test(kind ?? "") || body.startsWith("Proc-Type: 4,ENCRYPTED");
  return isEncrypted
    ? refused(
        "the key has a passphrase, which a scheduled backup cannot enter; create a key for backups with ssh-keygen -t ed25519 -N '' -f FILE",
      )
    : ok(`${key}\n`);
}

interface HostKey {
  /** `@revoked` or `@cert-authority`. */
  readonly marker: string | undefined;
  /** The first field of a known_hosts line. Undefined for a .pub file. */
  readonly names: string | undefined;
  /** `TYPE BASE64`. */
  readonly key: string;
}

const hostKeyLine = /^(?:(@\S+)\s+)?(?:(\S+)\s+)??((?:ssh|ecdsa|sk)-\S+)\s+(AAAA[A-Za-z\d+/]+=*)(?:\s|$)/;

/** An error names only a line's number, because the file may be a private key. */
function parseHostKeys(text: string): Outcome<readonly HostKey[], string> {
  const keys: HostKey[] = [];
  for (const [at, line] of linesOf(text).entries()) {
    if (line === "" || line.startsWith("#")) continue;
    const [, marker, names, type, blob] = hostKeyLine.exec(line) ?? [];
    if (blob === undefined)
      return refused(
        `line ${at + 1} is not a public key; pass the server's .pub file, its known_hosts line or the output of ssh-keyscan as host-key=@FILE, and not a fingerprint`,
      );
    keys.push({ marker, names, key: `${type} ${blob}` });
  }
  return keys.length === 0 ? refused("the file has no key; ssh-keyscan may have failed") : ok(keys);
}

/** Returns the parameter `host-key` without comments. */
export function normalizeHostKeys(text: string): Outcome<string, string> {
  const parsed = parseHostKeys(text);
  if (!parsed.ok) return parsed;
  return ok(
    parsed.value.map(({ marker, names, key }) => [marker, names, key].filter(Boolean).join(" ")).join("\n"),
  );
}

function isNamed({ host, port }: SftpServer, names: string): boolean {
  const name = (port === 22 ? host : `[${host}]:${port}`).toLowerCase();
  const [, salt, hash] = /^\|1\|(.+)\|(.+)$/.exec(names) ?? [];
  return salt === undefined
    ? names.toLowerCase().split(",").includes(name)
    : createHmac("sha1", Buffer.from(salt, "base64")).update(name).digest("base64") === hash;
}

/**
 * Returns the keys that the server may present. A file about one host counts under any name, because a scan on the
 * server itself says `localhost`. Of a file about several hosts, only the lines that name the server count.
 */
export function pinnedKeysOf(server: SftpServer, hostKey: string): readonly string[] {
  const parsed = parseHostKeys(hostKey);
  const all = parsed.ok ? parsed.value : [];
  const plain = all.filter(({ marker }) => marker === undefined);
  const isOneHost = new Set(plain.map(({ names }) => names)).size === 1;
  return plain
    .filter(({ names }) => isOneHost || names === undefined || isNamed(server, names))
    .map(({ key }) => key)
    .filter((key) => !all.some((one) => one.marker === "@revoked" && one.key === key));
}

const hostAlias = "repository";
/**
 * Runs its arguments, and fails a second later than they do. restic closes the pipe of a command that has exited, and
 * would often lose the error message of ssh. The option's syntax has no room for double quotes.
 */
const lingering = "sh -c '$0 $@ || ! sleep 1'";

export interface SftpLogin {
  /** The options for each restic command. */
  readonly flags: readonly string[];
  /** The content of the file `paths.knownHosts`. */
  readonly knownHosts: string;
}

/** Uses `sftp.command`, because restic has `sftp.args` only from 0.16.1 on. */
export function sftpLoginOf(
  server: SftpServer,
  hostKey: string,
  paths: { readonly key: string; readonly knownHosts: string },
): SftpLogin {
  const options = {
    BatchMode: "yes",
    StrictHostKeyChecking: "yes",
    HostKeyAlias: hostAlias,
    UserKnownHostsFile: paths.knownHosts,
    GlobalKnownHostsFile: "/dev/null",
    UpdateHostKeys: "no",
    CheckHostIP: "no",
    IdentityFile: paths.key,
    IdentitiesOnly: "yes",
    ConnectTimeout: 20,
    // restic does not reconnect, so a silent connection ends the command after two minutes.
    ServerAliveInterval: 15,
    ServerAliveCountMax: 8,
    // Hides the server's banner, whose words could pass for the cause of a failure.
    LogLevel: "ERROR",
    User: server.user,
    Port: server.port,
  };
  const words = Object.entries(options).map(([name, value]) => `-o${name}=${value}`);
  return {
    flags: [`--option=sftp.command=${lingering} ssh -F /dev/null ${words.join(" ")} -s ${server.host} sftp`],
    knownHosts: pinnedKeysOf(server, hostKey)
      .map((key) => `${hostAlias} ${key}\n`)
      .join(""),
  };
}

/** The causes of failures, by the words of ssh and restic. */
export const sftpCauses: readonly (readonly [RegExp, string])[] = [
  [/Host key verification failed/, "the SFTP server's host key is not the one in host-key="],
  [/subprocess sh: Load key/, "ssh cannot read the key in ssh-key="],
  [
    /subprocess sh: .*Permission denied \(/,
    "the SFTP server refuses the key in ssh-key=; add its public key to the user's authorized_keys",
  ],
  [/ssh: (command )?not found/, "the image in restic-image= has no ssh, which SFTP needs"],
  [/subsystem request failed/, "the server does not offer SFTP to this user"],
  [/ssh: (connect to host|Could not resolve)|during banner exchange/, "the SFTP server is unreachable"],
  [
    /ssh command exited|connection lost|unable to start the sftp session/,
    "the connection to the SFTP server has ended",
  ],
];
