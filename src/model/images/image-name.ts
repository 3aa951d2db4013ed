/** Parses image names as Docker does: `busybox` is docker.io/library/busybox. */

const defaultRegistry = "docker.io";

/** The first component is a registry when it looks like a host: a dot, a port, brackets, or `localhost`. */
export function splitRegistry(name: string): { readonly registry: string; readonly repository: string } {
  const slash = name.indexOf("/");
  const first = slash === -1 ? "" : name.slice(0, slash);
  const isHost = /[.:[]/.test(first) || first === "localhost" || first.toLowerCase() !== first;
  const registry = isHost ? first : defaultRegistry;
  const repository = isHost ? name.slice(slash + 1) : name;
  if (registry !== defaultRegistry && registry !== "index.docker.io") return { registry, repository };
  return {
    registry: defaultRegistry,
    repository: repository.includes("/") ? repository : `library/${repository}`,
  };
}

/** Splits an image reference of the form `name[:tag][@digest]`. */
export function splitVersion(text: string): {
  readonly name: string;
  readonly tag: string | undefined;
  readonly digest: string | undefined;
} {
  const at = text.indexOf("@");
  const digest = at === -1 ? undefined : text.slice(at + 1);
  const tagged = at === -1 ? text : text.slice(0, at);
  // A colon before the last slash belongs to the registry's port.
  const colon = tagged.lastIndexOf(":");
  const hasTag = colon > tagged.lastIndexOf("/") && !tagged.endsWith("]");
  return {
    name: hasTag ? tagged.slice(0, colon) : tagged,
    tag: hasTag ? tagged.slice(colon + 1) : undefined,
    digest,
  };
}

/** Alternative host names of Docker Hub. */
const defaultRegistryHosts = ["index.docker.io", "registry-1.docker.io", "registry.hub.docker.com"];

/** Returns the canonical name of a repository, with a lower-case host and without a default port. */
export function pulledName(name: string): string {
  const written = splitRegistry(name);
  const host = written.registry
    .toLowerCase()
    .replace(/:0+(?=\d+$)/, ":")
    .replace(/:(?:443|80)$/, "");
  if (host !== defaultRegistry && !defaultRegistryHosts.includes(host))
    return `${host}/${written.repository}`;
  return `${defaultRegistry}/${splitRegistry(`${defaultRegistry}/${written.repository}`).repository}`;
}

/** Returns the same text for all spellings of a reference. A tag beside a digest is dropped. */
export function canonicalReference(reference: string): string {
  const { name, tag = "latest", digest } = splitVersion(reference);
  return digest === undefined ? `${pulledName(name)}:${tag}` : `${pulledName(name)}@${digest}`;
}
