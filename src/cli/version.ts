/** What this program is. */
export { version } from "../../package.json";

/** The build puts it in. */
declare const MUSTER_COMMIT: string | undefined;

/** Of the sources, short form; `unknown` outside a build. */
export const commit = typeof MUSTER_COMMIT === "string" ? MUSTER_COMMIT : "unknown";
