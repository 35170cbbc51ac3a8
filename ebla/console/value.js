// @ts-check
// A value on the screen is whole, or is marked as cut and can be opened.

import { tell } from '/console/dialog.js'
import { make } from '/console/dom.js'

/** A browser takes long to lay out more characters at once. */
const PIECE = 200_000

/** Opens a dialog with all of a text. @param {string} text */
export function showWhole(text) {
  const value = make('pre', { class: 'value', tabindex: 0 }, text.slice(0, PIECE))
  const more = make('button', { type: 'button', hidden: text.length <= PIECE }, 'Show more')
  more.addEventListener('click', () => {
    value.append(text.slice(value.textContent.length, 4 * value.textContent.length))
    more.hidden = value.textContent.length === text.length
  })
  tell(`Whole value, ${text.length.toLocaleString('en')} characters`, value, more)
}

/** @param {() => string} whole */
export const wholeButton = whole => make('button', { type: 'button', class: 'link', onclick: () => showWhole(whole()) }, 'Show all')

/** A text, or its first characters and a button for the rest. @param {string} text @param {number} characters */
export const cut = (text, characters) => text.length > characters ? [text.slice(0, characters), '… ', wholeButton(() => text)] : text
