/**
 * The size of HAProxy's buffers. All headers of a request or a response have to fit into one, with a reserve for added headers.
 * A buffer is no larger than the sites need, because HAProxy before 3.4 copies a whole one for each request that it may retry.
 */
import type { Header, Site } from "../../../model/entrance/site.ts";

/** Of a request or a response, with its first line. */
export const headerBytesMax = 64 * 1024;
export const headerCountMax = 200;

/** HAProxy's overhead for one header, and for a message with the most headers. */
const entryBytes = 8;
const messageOverheadBytes = 1024;
/** For the headers that the proxy itself adds. */
const ownBytes = 1024;
const reserveStepBytes = 2048;
/** A site adds up to 32 headers, and the proxy fewer than 24. */
const addedCountMax = 56;

const bytesOf = (headers: readonly Header[]): number =>
  headers.reduce((sum, { name, value }) => sum + name.length + value.length + entryBytes, 0);

/** Returns the most bytes that a site adds to one message. The size limit of a deployment's `programs` bounds them. */
export function addedBytesOf(site: Site): number {
  if (site.kind === "closed" || site.kind === "tls") return 0;
  return Math.max(bytesOf(site.headers), site.kind === "web" ? bytesOf(site.requestHeaders) : 0);
}

const since34 = (...lines: readonly string[]): readonly string[] => [
  ".if version_atleast(3.4)",
  ...lines,
  ".endif",
];

/** For the section `global`. `addedBytes` is the maximum over all sites. */
export function bufferSettings(addedBytes: number): readonly string[] {
  const reserveBytes = Math.ceil((ownBytes + addedBytes) / reserveStepBytes) * reserveStepBytes;
  return [
    `tune.bufsize ${headerBytesMax + messageOverheadBytes + reserveBytes}`,
    `tune.maxrewrite ${reserveBytes}`,
    `tune.http.maxhdr ${headerCountMax + addedCountMax}`,
    // A thread's cache keeps as many of these buffers as it keeps by default of the usual ones, which are a quarter of the size.
    ...since34("tune.bufsize.small 4096", `tune.memory.hot-size ${2 * 1024 * 1024}`),
  ];
}

/** For the section `defaults`. */
export const bufferOptions = since34("option use-small-buffers l7-retries");

/** For the proxy's container. By default glibc returns each freed buffer to the kernel, and the next request faults it in again. */
export const allocatorEnvironment = { MALLOC_TRIM_THRESHOLD_: `${16 * 1024 * 1024}` } as const;
