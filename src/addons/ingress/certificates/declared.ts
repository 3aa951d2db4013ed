/**
 * The certificates that hosts declare in their `certificate` field. A host keeps its certificate until the
 * successor has been read, also across a restart of the controller.
 */
import { existsSync, readFileSync } from "node:fs";
import { isFuture } from "../../../model/future-time.ts";
import type { DocumentsClient } from "../../../client/documents-client.ts";
import { digestOfPem, pemOfDocument } from "../../../client/ingress/certificate-document.ts";
import { formatUtcTime, readPair, type PairFault } from "../../../client/ingress/pem.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { namespaceOf, type Claim } from "../../../model/ingress/owners.ts";
import type { CertificateReference } from "../../../model/ingress/site-values.ts";
import type { Site } from "../../../model/ingress/site.ts";
import type { CertificateObstacle } from "../../../model/ingress/status.ts";
import { writeAtomically } from "../haproxy/driver.ts";
import { expiryWarningMs, isOverdue, type Pair } from "./served.ts";

interface Source extends CertificateReference {
  readonly namespace: string;
}

const retryMs = 5_000;
const savedFile = "declared.json";

const idOf = ({ namespace, document, digest }: Source): string => `${namespace}/${document}@${digest}`;

export class DeclaredCertificates {
  readonly #directory: string;
  readonly #documents: Pick<DocumentsClient, "get">;
  readonly #onChange: () => void;
  /** The PEM text by `idOf`. The value is undefined during the first read. */
  readonly #texts = new Map<string, string | PairFault | undefined>();
  /** Times on the monotonic clock. */
  readonly #retryAtMs = new Map<string, number>();
  readonly #faults = new Map<string, string>();
  #sources = new Map<string, Source>();
  /** The certificates to serve, by host. */
  readonly pairs: Map<string, Pair & Source>;
  #dueMs = Infinity;
  #updatedMs = 0;

  constructor(directory: string, documents: Pick<DocumentsClient, "get">, onChange: () => void) {
    this.#directory = directory;
    this.#documents = documents;
    this.#onChange = onChange;
    const path = `${directory}/${savedFile}`;
    this.pairs = new Map(existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : []);
  }

  get isLoading(): boolean {
    return [...this.#texts.values()].includes(undefined);
  }

  /** Returns whether `update` must run again, even if no claim has changed. */
  isDue(nowMs: number): boolean {
    return nowMs >= this.#dueMs || isFuture(this.#updatedMs, nowMs);
  }

  /** Returns the sites whose host declares no certificate, or one that cannot be served. */
  uncovered(sites: readonly Site[]): readonly Site[] {
    const declaring = new Set(sites.flatMap((site) => ("certificate" in site ? site.host : [])));
    return sites.filter(
      ({ host }) => !declaring.has(host) || (this.#faults.has(host) && !this.pairs.has(host)),
    );
  }

  /** Starts the needed reads, and returns the keys and chains by host. `claims` must serve their paths. */
  update(claims: readonly Claim[], nowMs: number): ReadonlyMap<string, string> {
    // If the paths of a host disagree, the last claim wins on all nodes. An editor's deployment comes first.
    const rank = ({ hasHostAccess, deployment }: Claim) => `${hasHostAccess ? 1 : 0}${deployment}`;
    const declared = claims
      .toSorted((a, b) => rank(a).localeCompare(rank(b), "en"))
      .flatMap(({ deployment, site }) =>
        "certificate" in site
          ? [[site.host, { ...site.certificate, namespace: namespaceOf(deployment) }] as const]
          : [],
      );
    this.#sources = new Map(declared);
    const ids = new Set(this.#sources.values().map(idOf));
    for (const map of [this.#texts, this.#retryAtMs])
      for (const id of map.keys()) if (!ids.has(id)) map.delete(id);
    for (const [host, { namespace, notAfterMs }] of this.pairs)
      if (this.#sources.get(host)?.namespace !== namespace || notAfterMs <= nowMs) this.pairs.delete(host);
    this.#faults.clear();
    for (const [host, source] of this.#sources) {
      const held = this.pairs.get(host);
      if (held !== undefined && idOf(held) === idOf(source)) continue;
      const text = this.#textOf(source);
      const pair = typeof text === "string" ? readPair(text, host, nowMs, { acceptsCommonName: true }) : text;
      if (pair === undefined) continue;
      if ("fault" in pair) this.#faults.set(host, pair.fault);
      else this.pairs.set(host, { ...pair, ...source, source: "declared" });
    }
    const expiries = this.pairs.values().map(({ notAfterMs }) => notAfterMs);
    this.#updatedMs = nowMs;
    this.#dueMs = this.#faults.size > 0 ? nowMs + retryMs : Math.min(...expiries);
    writeAtomically(this.#directory, savedFile, JSON.stringify([...this.pairs]));
    return new Map([...this.pairs].map(([host, { pem }]) => [host, pem]));
  }

  /** Returns why the host's declared certificate is not served, or that it expires soon. */
  obstacleOf(host: string, nowMs: number): CertificateObstacle | undefined {
    const [source, fault, pair] = [this.#sources.get(host), this.#faults.get(host), this.pairs.get(host)];
    const subject = `the certificate of ${host} in ${source?.namespace}/${source?.document}`;
    const next = "apply a valid certificate, or remove the reference to use the ingress's own";
    if (fault !== undefined) return { message: `${subject} is not served: ${fault}`, next };
    return pair !== undefined && isOverdue(pair, nowMs) && pair.notAfterMs - nowMs < expiryWarningMs
      ? { message: `${subject} expires on ${formatUtcTime(pair.notAfterMs)}`, next }
      : undefined;
  }

  #textOf(source: Source): string | PairFault | undefined {
    const [id, nowMs] = [idOf(source), performance.now()];
    if (nowMs >= (this.#retryAtMs.get(id) ?? 0)) {
      this.#retryAtMs.set(id, Infinity);
      if (!this.#texts.has(id)) this.#texts.set(id, undefined);
      void this.#read(source).then((text) => {
        this.#texts.set(id, text);
        if (typeof text !== "string") this.#retryAtMs.set(id, nowMs + retryMs);
        this.#onChange();
      });
    }
    return this.#texts.get(id);
  }

  async #read({ namespace, document, digest }: Source): Promise<string | PairFault> {
    try {
      const found = await this.#documents.get({ namespace, name: document });
      if (found === undefined) return { fault: "the document does not exist" };
      const pem = pemOfDocument(found.content);
      return digestOfPem(pem) === digest
        ? pem
        : { fault: "the document has changed since the host was applied" };
    } catch (error) {
      return { fault: errorMessage(error) };
    }
  }
}
