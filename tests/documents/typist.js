// Types into a client as a person might: runs of letters, some backspaces, and now and then a click elsewhere.

const KEYS = [..."eeeettaaooiinnsshhrrdlcumwfgypb      ,.\nüß日🙂𝄞"];
const BACKSPACE_SHARE = 0.08;
const CLICK_SHARE = 0.02;
// How far a typist deletes back from a click.
const NEAR_UNITS = 40;

export const SEED = Number(process.env.REJOIN_SEED ?? Date.now()) % 2 ** 32;

export class Typist {
  constructor(client, number) {
    this.client = client;
    this.state = (SEED + number * 0x9e3779b9) >>> 0;
  }

  /** Returns the update of so many keystrokes, each a transaction of its own. */
  type(keystrokes) {
    return this.client.record(() => {
      for (let typed = 0; typed < keystrokes; typed++) {
        if (this.before === undefined || this.random() < CLICK_SHARE) this.click();
        if (this.before.length > 0 && this.random() < BACKSPACE_SHARE) {
          const units = this.before.pop().length;
          this.cursor -= units;
          this.client.splice(this.cursor, units, "");
        } else {
          const key = KEYS[Math.floor(this.random() * KEYS.length)];
          this.client.splice(this.cursor, 0, key);
          this.cursor += key.length;
          this.before.push(key);
        }
      }
    });
  }

  /** Others' edits move the text, so the next keystroke follows a click. */
  receive(bytes) {
    this.client.load(bytes);
    this.before = undefined;
  }

  click() {
    const text = this.client.text();
    const whole = (at) => (/[\udc00-\udfff]/.test(text.charAt(at)) ? at - 1 : at);
    this.cursor = whole(Math.floor(this.random() * (text.length + 1)));
    this.before = [...text.slice(whole(Math.max(0, this.cursor - NEAR_UNITS)), this.cursor)];
  }

  random() {
    this.state = (Math.imul(this.state, 1664525) + 1013904223) >>> 0;
    return this.state / 2 ** 32;
  }
}
