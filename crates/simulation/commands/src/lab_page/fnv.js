// 64-bit FNV-1a (Fowler, Noll, Vo 1991). The hash is kept in two halves, because a JavaScript number has only 53 exact bits.

/** @typedef {{high: number, low: number}} Hash */

/** @type {Readonly<Hash>} */
export const BASIS = { high: 0xcbf29ce4, low: 0x84222325 };
/** The FNV prime minus 2^40. */
const PRIME_LOW = 0x1b3;

/**
 * Returns the hash extended by `bytes`.
 * @param {Readonly<Hash>} hash
 * @param {Uint8Array} bytes
 * @returns {Hash}
 */
export function fold({ high, low }, bytes) {
  for (const byte of bytes) {
    low = (low ^ byte) >>> 0;
    const product = low * PRIME_LOW;
    // Multiplying the low half by 2^40 adds it to the high half, shifted by 8 bits.
    high = (high * PRIME_LOW + Math.floor(product / 2 ** 32) + low * 2 ** 8) % 2 ** 32;
    low = product % 2 ** 32;
  }
  return { high, low };
}

/** @param {Readonly<Hash>} hash */
export function hex({ high, low }) {
  return [high, low].map((half) => half.toString(16).padStart(8, "0")).join("");
}
