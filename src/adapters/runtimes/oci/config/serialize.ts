/**
 * Serializes a config for the OCI runtime. JavaScript cannot represent RLIM_INFINITY (2^64 - 1), and the
 * rounded value would be rejected as too large, so it is corrected in the text.
 */
export function configText(value: object): string {
  return JSON.stringify(value).replaceAll(/(?<!\\)":18446744073709552000/g, '":18446744073709551615');
}
