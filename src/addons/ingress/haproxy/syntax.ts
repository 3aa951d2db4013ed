/** Building blocks for the lines of HAProxy's configuration. */

export function section(head: string, lines: readonly string[]): string {
  return `${[head, ...lines].join("\n  ")}\n\n`;
}

export const when = (isWanted: boolean, ...lines: readonly string[]): readonly string[] =>
  isWanted ? lines : [];

/** Returns a rule that makes the proxy respond with a status and plain text. */
export const respondWith = (status: number, text: string): string =>
  `http-request return status ${status} content-type text/plain string "${text}\\n"`;

/** Returns one ACL line per network, because HAProxy allows at most 64 words per line. */
export const aclOf = (name: string, networks: readonly string[]): readonly string[] =>
  networks.map((one) => `acl ${name} src ${one}`);
