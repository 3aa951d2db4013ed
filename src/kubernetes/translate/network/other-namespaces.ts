/** Finds the Service names of other namespaces, which are closed by default, unlike in Kubernetes. */
import type { Field } from "../field.ts";

const serviceName = /(?<=[a-z0-9])(?<!\bkubernetes)\.([a-z0-9-]{1,63})\.svc(?![\w-])/g;

/** `text` must not come from a Secret, because the note quotes the namespace. */
export function noteOtherNamespaces(origin: Field, text: string): void {
  if (!text.includes(".svc")) return;
  const other = text
    .matchAll(serviceName)
    .find(([, namespace]) => namespace !== origin.object.namespace)?.[1];
  if (other !== undefined)
    origin.note(
      `names a Service of the namespace ${other}, which is closed to other namespaces by default: run muster namespace open for both namespaces, or add a NetworkPolicy to ${other}`,
    );
}
