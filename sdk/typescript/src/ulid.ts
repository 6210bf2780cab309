const DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/** Makes a ULID: 48 bits of time and 80 random bits, in 26 characters. */
export function ulid(atMs: number): string {
  let text = "";
  for (let rest = atMs; text.length < 10; rest = Math.floor(rest / 32)) {
    text = DIGITS.charAt(rest % 32) + text;
  }
  // 32 divides 256, so every digit is equally likely.
  for (const byte of crypto.getRandomValues(new Uint8Array(16))) text += DIGITS.charAt(byte % 32);
  return text;
}

export function isUlid(text: string): boolean {
  return /^[0-7][0-9A-HJKMNP-TV-Z]{25}$/i.test(text);
}
