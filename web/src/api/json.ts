/* JSON values of users: the input, item, result and checkpoint of a job, and the inputs and value of an approval. JavaScript would round a 64-bit id and turn 1.0 into 1, so
 * such numbers keep their source text. Browsers without JSON.rawJSON round them. */
const { rawJSON } = JSON as { rawJSON?: (text: string) => object };

export const parseExact = (text: string): unknown =>
  JSON.parse(text, (_, value: unknown, context?: { source: string }) =>
    rawJSON && context && typeof value === 'number' && context.source !== String(value) ? rawJSON(context.source) : value,
  );

const USER_VALUE = /"(inputs?|result|item|checkpoint|value)": ?(?!null)/;

function copyUserValues(to: unknown, from: unknown): void {
  if (typeof to !== 'object' || !to) return;
  const [plain, exact] = [to, from] as [Record<string, unknown>, Record<string, unknown>];
  for (const key of Object.keys(plain)) {
    if (USER_VALUE.test(`"${key}":`)) plain[key] = exact[key];
    else copyUserValues(plain[key], exact[key]);
  }
}

/* Parses a response of the API. Its own numbers are ordinary numbers. */
export function parseResponse(text: string): unknown {
  const body: unknown = JSON.parse(text);
  if (USER_VALUE.test(text)) copyUserValues(body, parseExact(text));
  return body;
}

/* Returns '' for null and for an absent value. */
export const jsonText = (value: unknown, indent = 0): string =>
  value === null || value === undefined ? '' : JSON.stringify(value, null, indent);
