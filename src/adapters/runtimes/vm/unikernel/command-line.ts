/** A unikernel's command line, which is its only source of settings. */
import { ok, refused, type Outcome } from "../../../../model/outcome.ts";
import type { ContainerSpec } from "../../../../ports/container-runtime.ts";
import type { GuestLink } from "../host/tap.ts";

/** The PVH loader of QEMU copies the command line into a buffer of 4,096 bytes. */
export const commandLineBytesMax = 4_095;

/**
 * Joins the arguments with spaces, and replaces each `$(NAME)` with a variable. As in Kubernetes, `$$(NAME)`
 * stands for the literal text `$(NAME)`.
 */
export function commandLine(
  { args, env, names }: Pick<ContainerSpec, "args" | "env" | "names">,
  link: Pick<GuestLink, "addresses" | "routes"> | undefined,
): Outcome<string, string> {
  const addresses = link?.addresses.map((address) => address.replace(/\/\d+$/, ""));
  const variables = new Map<string, string | undefined>([
    ...env.map((line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)] as const),
    ["MUSTER_IPV4", addresses?.find((address) => !address.includes(":"))],
    ["MUSTER_IPV6", addresses?.find((address) => address.includes(":"))],
    ["MUSTER_IPV4_GATEWAY", link?.routes.find(({ to }) => to === "0.0.0.0/0")?.via],
    ["MUSTER_IPV6_GATEWAY", link?.routes.find(({ to }) => to === "::/0")?.via],
    ["MUSTER_DNS", names?.server],
  ]);
  const written = args.join(" ");
  const reference = /(\$?)\$\((\w+)\)/g;
  let bytes = Buffer.byteLength(written);
  for (const [text, escape, name = ""] of written.matchAll(reference)) {
    const value = escape === "" ? variables.get(name) : text.slice(1);
    if (value === undefined) {
      const known = [...variables].flatMap(([key, one]) => (one === undefined ? [] : key)).join(", ");
      return refused(`the command uses ${text}, but this replica has only the variables ${known}`);
    }
    bytes += Buffer.byteLength(value) - text.length;
  }
  if (bytes > commandLineBytesMax)
    return refused(`the command has ${bytes} bytes, and a unikernel takes at most ${commandLineBytesMax}`);
  return ok(
    written.replaceAll(reference, (text, escape: string, name: string) =>
      escape === "" ? (variables.get(name) ?? "") : text.slice(1),
    ),
  );
}
