/** The version and commit of this binary. */
export { version } from "../../package.json";

/** Defined by the build script. */
declare const MUSTER_COMMIT: string | undefined;

/** The short Git commit hash, or `unknown` when running from source. */
export const commit = typeof MUSTER_COMMIT === "string" ? MUSTER_COMMIT : "unknown";
