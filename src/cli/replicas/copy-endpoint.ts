/** The source or target of a copy, as given on the command line. */
import type { Target } from "../terminal/target.ts";
import { usageFailure } from "../terminal/failure.ts";
import { replicaTarget } from "../terminal/target.ts";

export type CopyEndpoint =
  | { readonly kind: "container"; readonly target: Target; readonly path: string }
  | { readonly kind: "local"; readonly path: string }
  /** An archive on standard input or output. */
  | { readonly kind: "archive" };

/**
 * Parses `NAME[/REPLICA]:PATH`, a local path, or `-`. A local path that contains a colon must start with `/`
 * or `.`.
 */
export function parseCopyEndpoint(text: string, namespace: string): CopyEndpoint {
  if (text === "-") return { kind: "archive" };
  const colon = text.indexOf(":");
  if (colon <= 0 || text.startsWith("/") || text.startsWith(".")) return { kind: "local", path: text };
  const path = text.slice(colon + 1);
  if (path === "")
    throw usageFailure(
      `${JSON.stringify(text)} has no container path after the colon`,
      "use NAME/REPLICA:PATH",
    );
  const target = replicaTarget(text.slice(0, colon), namespace);
  return { kind: "container", target, path: path.startsWith("/") ? path : `/${path}` };
}
